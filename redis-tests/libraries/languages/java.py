"""clients/java."""

import re
import shutil
from pathlib import Path

from lib import BINARY, ROOT, jvm
from lib.packages import BUILT, COPY_JARS, SOURCES, packages

GUESSES = "lock"
# A Unix socket needs the native transport of Netty.
LACKS = {"unix"}
DRIVER = Path("redis-tests/libraries/drivers/java/Driver.java")
# The library is built with the newest.
OLDEST_LETTUCE = "6.1.10.RELEASE"
# Those of Spring Boot 3.0 to 4.0.
OTHER_LETTUCES = [f"{version}.RELEASE" for version in ("6.2.7", "6.3.2", "6.4.2", "6.6.0", "6.8.1")]
USER_POM = """<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>user</groupId><artifactId>driver</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>
  </dependencies>
</project>
"""


def build(jars, folder, source=ROOT / DRIVER):
    packages.fetch(["javac", "-J-XX:TieredStopAtLevel=1", "-Xlint:all", "-Werror", "-cp", jars, "-d", folder, source])
    return ["java", *jvm.OPTIONS, "-cp", f"{folder}:{jars}", source.stem]


def own_jars():
    return f"{packages.java_project()}/target/*"


def jars_of(folder, *artifact):
    """The class path of a project with this one dependency."""
    shutil.rmtree(folder / "target", ignore_errors=True)
    (folder / "pom.xml").write_text(USER_POM.format(*artifact))
    packages.fetch(["mvn", "-B", "-q", *COPY_JARS], cwd=folder)
    return f"{folder}/target/*"


def copy_project(source, folder):
    shutil.rmtree(folder / "library", ignore_errors=True)
    return shutil.copytree(source, folder / "library", ignore=shutil.ignore_patterns(*BUILT))


def drivers(folder):
    return {"java": build(own_jars(), folder)}


def own_tests(_folder, lettuce=OLDEST_LETTUCE):
    """With the oldest Lettuce, because the driver has the newest."""
    tests = "".join("".join(file.read_text().split()) for file in SOURCES.glob("java/src/test/**/*.java"))
    for page in (SOURCES / "java" / "README.md", ROOT / "docs" / "guides" / "languages.md"):
        for example in re.findall(r"^```java\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL):
            assert "".join(example.split()) in tests, f"no test has this example of {page.name}:\n{example}"
    # The servers of the tests must ignore the variables of an application.
    application = ["REDIS_PASSWORD=a", "VALKEY_PASSWORD=b", "HOLDFAST_PASSWORD=c", "HOLDFAST_REQUIREPASS=d"]
    return ["env", f"HOLDFAST_BIN={BINARY}", *application, "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
            "mvn", "-B", "-q", "-f", packages.java_project(), "-DforkCount=0", f"-Dlettuce.version={lettuce}",
            "surefire:test"]


def versions(folder):
    """The versions between the oldest and the newest get only the tests of the package."""
    for version in OTHER_LETTUCES:
        packages.fetch(own_tests(folder, version))
    jar = next(packages.java_project().glob("target/holdfast-lock-*.jar"))
    oldest = jars_of(folder, "io.lettuce", "lettuce-core", OLDEST_LETTUCE)
    yield f"Lettuce {OLDEST_LETTUCE}", build(f"{jar}:{oldest}", folder)
    yield "the newest Lettuce", build(own_jars(), folder)


def old_drivers(folder, old):
    return {"java": build(own_jars(), folder, old / DRIVER)}


def old_readme(folder, code):
    """The block is an excerpt: it has its URLs in a comment, and needs a method `pay`."""
    source = folder / "Readme.java"
    source.write_text(f"""import holdfast.lock.*; import java.time.Duration;
        class Readme {{
            static String pay(long token) {{ System.out.println("working with fencing token " + token); return ""; }}
            public static void main(String[] words) throws Exception {{
                {code.replace("connect(urls); // ", "connect(").replace('"; one client', '"); // one client')}
            }}
        }}""")
    return build(own_jars(), folder, source)


def old_libraries(folder, old):
    project = copy_project(old / "clients" / "java", folder)
    packages.fetch(["mvn", "-B", "-q", "-Dmaven.test.skip", "package", *COPY_JARS], cwd=project)
    return {"java": build(f"{project}/target/*", folder, old / DRIVER)}


def installs(folder, _git_url):
    """Maven has no git URLs, so this is the command of the README."""
    project = copy_project(SOURCES / "java", folder)
    packages.fetch(["mvn", "-B", "-q", "-Dmaven.test.skip", "install"], cwd=project)
    version = re.search(r"<version>(.*?)<", (project / "pom.xml").read_text())[1]
    for part in ("sources", "javadoc"):
        assert (project / "target" / f"holdfast-lock-{version}-{part}.jar").exists(), f"no jar with the {part}"
    jars = jars_of(folder, "holdfast", "holdfast-lock", version)
    assert not list(folder.glob("target/junit*")), "a program gets JUnit with the library"
    yield "its jar", build(jars, folder)
