"""Tests clients/spring and docs/examples/shop. Installs and starts PostgreSQL, MariaDB and MySQL."""

import contextlib
import re
import subprocess

import pytest
from lib import BINARY, IS_SHORT, ROOT
from lib.jvm import TAP
from lib.processes import free_port
from spring import shop
from spring.builds import BOOTS, builds, java
from spring.databases import MariaDB, MySQL, PostgreSQL

OLDEST, NEWEST = BOOTS
# What an application may lack.
OPTIONAL = {
    "JPA": r"hibernate|jpa|persistence|spring-orm|spring-data|spring-aspects|shedlock|mybatis",
    "any optional dependency": r"hibernate|jpa|persistence|spring-orm|spring-data|aspect|shedlock|jdbc|actuator|health"
                               r"|micrometer-(?!observation|commons)|mybatis|spring-web|servlet|dynamic-data|jedis",
}


def starter(client, path, database_type, tests=()):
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
        command = java([builds.tests, *path], TAP, "holdfast.spring", *tests)
        client.tap(command, certificates, "", environment, 900)


@pytest.mark.parametrize("database_type", [PostgreSQL, MariaDB, MySQL])
def test_three_steps_of_fencing(database_type):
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


@pytest.mark.gate
@pytest.mark.parametrize("page", ["docs/guides/spring.md", "clients/spring/README.md"])
def test_recipes_are_tested(page):
    """Each piece of Java in the recipes of the guide and of the README is in the source of RecipesTest."""
    recipes = re.search(r"(?s)\n## Recipes\n(.*?)\n## ", (ROOT / page).read_text())[1]
    source = (ROOT / "clients/spring/src/test/java/holdfast/spring/RecipesTest.java").read_text()
    blocks = re.findall(r"(?s)```java\n(.*?)```", recipes)
    assert blocks
    for block in blocks:
        assert " ".join(block.split()) in " ".join(source.split()), block


@pytest.mark.parametrize(("boot", "database", "beside"), [
    pytest.param(NEWEST, PostgreSQL, "alone", marks=pytest.mark.gate),
    (OLDEST, MariaDB, "redisson"), (NEWEST, MySQL, "alone"), (NEWEST, None, "redisson"),
])
def test_starter(client, boot, database, beside):
    """The same jar on each version of Boot, also beside Redisson's starter. Without a database, it uses H2."""
    starter(client, builds.class_path(boot, beside), database)


@pytest.mark.gate
def test_fenced_calls_with_mybatis_on_mysql(client):
    starter(client, builds.class_path(NEWEST), MySQL, ["MyBatisPatternsTest"])


def test_starter_with_kotlin(client):
    starter(client, builds.kotlin(NEWEST), None, ["KotlinTest"])


@pytest.mark.parametrize(("lack", "test"), [*zip(OPTIONAL, ("JdbcTransactionTest", "AnnotationTest"), strict=True)])
def test_starter_without(client, lack, test):
    starter(client, [jar for jar in builds.class_path(NEWEST) if not re.search(OPTIONAL[lack], jar.name)], None, [test])


@pytest.mark.parametrize(("database", "fence"), [
    pytest.param(PostgreSQL, "fenced", marks=pytest.mark.gate),
    (PostgreSQL, "unfenced"), (MariaDB, "fenced"), (MariaDB, "unfenced"),
])
def test_shop_through_faults(database, fence):
    print(shop.trade(database, fence == "fenced", *((256, 1) if IS_SHORT else (2000, 3))))


def test_shop_starts_with_one_command():
    shop.example()
