"""Tests clients/spring and docs/examples/shop. Installs and starts PostgreSQL, MariaDB and MySQL."""

import contextlib
import re
import subprocess

import pytest
from lib import BINARY, IS_SHORT, ROOT
from lib.jvm import TAP
from lib.processes import free_port
from spring import shop
from spring.builds import BOOTS, builds, java, javac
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
@pytest.mark.parametrize(("page", "section"), [
    ("docs/guides/spring.md", "Recipes"), ("docs/guides/spring.md", "Calls on `this`"),
    ("clients/spring/README.md", "Recipes"),
])
def test_recipes_are_tested(page, section):
    """Each piece of Java in these sections is in the source of RecipesTest."""
    recipes = re.search(rf"(?s)\n## {section}\n(.*?)\n## ", (ROOT / page).read_text())[1]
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


def test_locked_bean_behaves_as_without_the_annotation(client):
    tests = ["FrameworksTest$WithoutLocks", "FrameworksTest$WithLocks"]
    starter(client, builds.compiled(NEWEST, "FrameworksTest"), None, tests)


def run(command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
    return done.returncode, done.stdout + done.stderr


def process_ahead_of_time(folder, *arguments):
    """What the goal process-aot of Boot's plugin runs."""
    return run(java(builds.compiled(NEWEST, "AotShop"), "org.springframework.boot.SpringApplicationAotProcessor",
                    "aot.AotShop", folder / "sources", folder / "resources", folder / "classes", "aot", "shop",
                    *arguments))


def test_call_on_this_fails_a_build_with_aot(tmp_path):
    status, output = process_ahead_of_time(tmp_path, "--spring.profiles.active=wrong")
    assert status != 0 and re.search(r"Wrong.checkOut\(AotShop.java:\d+\) calls sell on `this`", output), output


def test_build_with_aot_takes_its_locks_also_without_class_files(server, tmp_path):
    status, output = process_ahead_of_time(tmp_path)
    assert status == 0, output
    path = [tmp_path / "classes", tmp_path / "resources", *builds.compiled(NEWEST, "AotShop")]
    status, output = run(javac(path, tmp_path / "classes", *tmp_path.glob("sources/**/*.java")))
    assert status == 0, output

    def start(main):
        return run(java(path, "-Dspring.aot.enabled=true", f"-Dholdfast.url=redis://{server.address}", main))[1]

    for main in ("aot.AotShop", "aot.AotShop$WithoutClassFiles"):
        output = start(main)
        assert "Starting AOT-processed" in output and "has held articles:7" in output, output

    (tmp_path / "resources/META-INF/holdfast/searched/aot.AotShop$Shop").unlink()
    assert "its class cannot be searched" in start("aot.AotShop$WithoutClassFiles")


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
