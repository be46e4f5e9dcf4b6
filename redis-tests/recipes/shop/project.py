"""A Django project around the recipe's view. It takes a lock before the web server forks, as for migrations."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.urls import path
from views import locks, order

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"], DEBUG=True, SECRET_KEY="test", DATABASES={
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:", "ATOMIC_REQUESTS": True}})
urlpatterns = [path("orders/<article>", order)]
with locks.lock("migrations"):
    application = get_wsgi_application()
