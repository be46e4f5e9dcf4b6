"""clients/java."""

from pathlib import Path

from lib import jvm
from lib.packages import COPY_JARS, packages

DRIVER = Path(__file__).resolve().parents[1] / "drivers" / "java" / "Driver.java"
USER_POM = """<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>user</groupId><artifactId>driver</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>holdfast</groupId><artifactId>holdfast-lock</artifactId><version>0.2.0</version></dependency>
  </dependencies>
</project>
"""


def build_driver(project, folder):
    jars = f"{project}/target/*"
    packages.fetch(["javac", "-J-XX:TieredStopAtLevel=1", "-Xlint:all", "-Werror", "-cp", jars, "-d", folder, DRIVER])
    return ["java", *jvm.OPTIONS, "-cp", f"{folder}:{jars}", "Driver"]


def drivers(folder):
    return {"java": build_driver(packages.java_project(), folder)}


def own_tests(_folder):
    return ["mvn", "-B", "-q", "-f", packages.java_project(), "-DforkCount=0", "surefire:test"]


def installs(folder, _git_url):
    """Maven has no git URLs. The jar goes into the local repository, with the POM that it contains."""
    jar = next(packages.java_project().glob("target/holdfast-lock-*.jar"))
    packages.fetch(["mvn", "-B", "-q", "org.apache.maven.plugins:maven-install-plugin:3.1.4:install-file",
                    f"-Dfile={jar}"], cwd=folder)
    (folder / "pom.xml").write_text(USER_POM)
    packages.fetch(["mvn", "-B", "-q", *COPY_JARS], cwd=folder)
    yield "its jar", build_driver(folder, folder)
