"""The commands that run the programs in programs/ with real frameworks.

A holder gets the name of a framework and a port as arguments. It answers `take KEY LEASE_S` with `true` or `false`, and
`release` with `released`. A lease of 0 stands for the default of the framework.
"""

import functools
from pathlib import Path

from lib import THIRD_PARTY
from lib.downloads import Downloads
from lib.jvm import OPTIONS, redisson_class_path

PROGRAMS = Path(__file__).parent / "programs"
downloads = functools.cache(lambda: Downloads("audit-frameworks"))


def python(program="holder.py"):
    return [downloads().venv("redis==8.2.1", "django==6.1.4", "celery==5.7.0", "celery-redbeat==2.4.2", "rq==3.1.0",
                             "python-redis-lock==4.0.1", "dramatiq==2.2.1", "packaging==26.4"), PROGRAMS / program]


def node(program="holder.cjs"):
    modules = downloads().npm(bullmq="6.9.14", ioredis="6.2.0") / "node_modules"
    return ["env", f"NODE_PATH={modules}", "node", PROGRAMS / program]


def php():
    laravel = [f"php-illuminate-{part}" for part in ("cache", "contracts", "macroable", "redis", "support")]
    command = downloads().php_with_predis("php-symfony-lock", "php-psr-log", *laravel)
    return [*command, "-d", "error_reporting=E_ALL&~E_DEPRECATED", PROGRAMS / "holder.php"]


@functools.cache
def java():
    classes = downloads().folder("classes")
    path = f"{classes}:{redisson_class_path()}:{downloads().maven(THIRD_PARTY / 'programs' / 'java')}/lib/*"
    downloads().fetch(["javac", "-proc:none", "-cp", path, "-d", classes, PROGRAMS / "Holder.java"])
    return ["java", *OPTIONS, "-cp", path, "Holder"]
