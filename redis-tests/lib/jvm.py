"""Builds and starts the programs in third-party/programs/java."""

import subprocess

from lib import ROOT, THIRD_PARTY

OPTIONS = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx128m", f"-Drecipes={ROOT / 'lua'}"]


def with_redisson(version):
    """The command that runs a program with Redisson, which Maven downloads."""
    project = ROOT / "redis-tests" / "redisson"
    file = project / "target" / f"cluster-classpath-{version}"
    subprocess.run(["mvn", "-B", "-q", "-f", project / "pom.xml", "dependency:build-classpath",
                    f"-Dredisson.version={version}", f"-Dmdep.outputFile={file}"],
                   check=True, timeout=300, stdout=subprocess.DEVNULL)
    return ["java", "-Xmx256m", "-cp", file.read_text().strip()]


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
