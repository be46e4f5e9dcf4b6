"""Builds and starts the programs in third-party/programs/java."""


from lib import ROOT, THIRD_PARTY
from lib.downloads import Downloads

# The newest and the oldest version that the suites test. redisson/pom.xml names them too.
REDISSON, OLD_REDISSON = "4.9.0", "3.20.0"
# Runs JUnit classes for `Client.tap`.
TAP = ROOT / "redis-tests/lib/Tap.java"
OPTIONS = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx128m", f"-Drecipes={ROOT / 'lua'}"]


def redisson_class_path(version=REDISSON):
    """Redisson and its dependencies, which Maven downloads."""
    pom, downloads = ROOT / "redis-tests/redisson/pom.xml", Downloads("redisson")
    file = downloads.home / version / "classpath"
    downloads._once(file.parent, pom.read_text(), lambda: downloads.fetch(
        ["mvn", "-B", "-q", "-f", pom, "dependency:build-classpath", f"-Dredisson.version={version}",
         f"-Dmdep.outputFile={file}"]))
    return file.read_text().strip()


def with_redisson(version=REDISSON):
    """The command that runs a program with Redisson."""
    return ["java", "-Xmx256m", "-cp", redisson_class_path(version)]


class Programs:
    """The built programs. Those that only need Jedis also run with its version 3."""

    def __init__(self, client):
        built = client.maven(THIRD_PARTY / "programs" / "java")
        needed = sorted((built / "lib").glob("*.jar"))
        self.client, self.classes, self.new = client, built / "classes", needed
        self.old = [*(built / "old").glob("*.jar"), *(jar for jar in needed if not jar.name.startswith("jedis-"))]

    def tap(self, program, *arguments, title, old=False):
        """Runs a program with a new server. The last argument is the port of the server."""
        path = ":".join(map(str, [self.classes, *(self.old if old else self.new)]))
        with self.client.server() as server:
            self.client.tap(["java", *OPTIONS, "-cp", path, f"holdfast.locks.{program}", *arguments, server.port],
                            self.classes, prefix=f"{title}: ")
