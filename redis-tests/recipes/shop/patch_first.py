"""A configuration of gunicorn. Django's database connections need the patch before `--preload` imports them."""

from gevent import monkey

monkey.patch_all()
