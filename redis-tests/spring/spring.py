"""See `run`."""

import argparse
import contextlib
import re
import subprocess

import shop
from builds import BOOTS, HERE, builds, java
from databases import MariaDB, MySQL, PostgreSQL
from lib import BINARY, ROOT, harness
from lib.processes import free_port

OLDEST, MIDDLE, NEWEST = BOOTS
# The version of Boot, the database (None: H2), and whether Redisson's starter is there too.
STARTERS = [(OLDEST, PostgreSQL, False), (MIDDLE, MariaDB, True), (MIDDLE, MySQL, False), (NEWEST, None, True)]
# What an application may lack.
OPTIONAL = {
    "JPA": r"hibernate|jpa|persistence|spring-orm|spring-data|spring-aspects|shedlock|mybatis",
    "any optional dependency": r"hibernate|jpa|persistence|spring-orm|spring-data|aspect|shedlock|jdbc|actuator|health"
                               r"|micrometer-(?!observation|commons)|mybatis|spring-web|servlet|dynamic-data|jedis",
}


def starter(client, title, path, database_type, tests=()):
    """Runs the classes `tests` of the starter, or all."""
    certificates, tls_port = client.folder(f"tls-{free_port()}"), free_port()
    subprocess.run([ROOT / "redis-tests/tls/certificates", certificates], check=True, capture_output=True)
    tls = ["--tls-port", tls_port, "--tls-ca-cert-file", certificates / "ca.crt",
           "--tls-cert-file", certificates / "server.crt", "--tls-key-file", certificates / "server.key"]
    tests = tests or sorted(file.stem for file in builds.tests.glob("**/*Test.class"))
    with client.server(*tls) as server, (database_type or contextlib.nullcontext)() as database:
        environment = {"HOLDFAST_URL": f"redis://{server.address}", "SPRING_DATA_REDIS_HOST": server.host,
                       "SPRING_DATA_REDIS_PORT": str(server.port), "TLS_ADDRESS": f"localhost:{tls_port}",
                       "TLS_FILES": str(certificates), "HOLDFAST_BIN": str(BINARY),
                       **(database.environment if database else {})}
        client.tap(java([builds.tests, *path], HERE / "Tap.java", *tests), certificates, f"{title}: ", environment, 900)


def three_steps(database_type):
    """The statements in the guide on fencing."""
    guide = (ROOT / "docs/guides/fencing.md").read_text()
    steps = re.search(r"(?s)```sql .*?\n(.*?)```", guide)[1]
    if database_type is not PostgreSQL:
        first = re.search(r'(?s)```sql title="MySQL and MariaDB"\n(.*?)```', guide)[1]
        steps = re.sub(r"INSERT[^;]*;", first, steps)
    with database_type() as database:
        database.create_fence()
        assert database.ask(steps) == ["3", "3"] and database.count("holdfast_fence") == 0
        database.ask("INSERT INTO holdfast_fence VALUES ('orders:42', 4)")
        assert database.ask(steps) == ["4"] and database.count("holdfast_fence") == 1


def recipes_are_tested():
    """Each piece of Java in the guide's recipes is in the source of RecipesTest."""
    recipes = re.search(r"(?s)\n## Recipes\n(.*?)\n## ", (ROOT / "docs/guides/libraries/spring.md").read_text())[1]
    source = (ROOT / "clients/spring/src/test/java/holdfast/spring/RecipesTest.java").read_text()
    blocks = re.findall(r"(?s)```java\n(.*?)```", recipes)
    assert blocks
    for block in blocks:
        assert " ".join(block.split()) in " ".join(source.split()), block


def is_chosen(part, title):
    return part in options.parts and options.only in title


def body(client):
    for boot, database, redisson in STARTERS[:1] if options.short else STARTERS:
        title = f"Boot {boot} on {database.name if database else 'h2'}{' beside Redisson' * redisson}"
        if is_chosen("starter", title):
            starter(client, title, builds.class_path(boot, redisson), database)
    if options.short and is_chosen("starter", title := f"Boot {OLDEST} on mysql"):
        starter(client, title, builds.class_path(OLDEST), MySQL, ["MyBatisPatternsTest"])
    if is_chosen("example", title := "the recipes of the guide are those of the tests"):
        with client.check(title):
            recipes_are_tested()
    for (lack, jars), test in zip(OPTIONAL.items(), ("JdbcTransactionTest", "AnnotationTest"), strict=True):
        if not options.short and is_chosen("starter", title := f"without {lack}"):
            path = [jar for jar in builds.class_path(OLDEST) if not re.search(jars, jar.name)]
            starter(client, title, path, None, [test])
    shops = [(database, fenced, 2000, 3) for database in (PostgreSQL, MariaDB) for fenced in (True, False)]
    for database, fenced, *size in [(PostgreSQL, True, 256, 1)] if options.short else shops:
        if is_chosen("shop", title := f"the shop on {database.name} {'with' if fenced else 'without'} the fence"):
            with client.check(title):
                client.note(f"{title}: {shop.trade(database, fenced, *size)}")
    if not options.short and is_chosen("example", title := "the shop starts with one command"):
        with client.check(title):
            shop.example()
    for database in (PostgreSQL, MariaDB, MySQL):
        if not options.short and is_chosen("example", title := f"the three steps of the guide on {database.name}"):
            with client.check(title):
                three_steps(database)


PARTS = ["starter", "shop", "example"]
parser = argparse.ArgumentParser(prog="run")
parser.add_argument("--short", action="store_true")
parser.add_argument("--only", default="")
parser.add_argument("parts", nargs="*", default=PARTS)
options = parser.parse_args()
if not set(options.parts) <= set(PARTS):
    parser.error(f"the parts are {', '.join(PARTS)}")
harness.run("spring", "The starter for Spring Boot", body)
