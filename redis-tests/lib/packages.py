"""Makes the libraries of this checkout, in clients/, available to test programs."""

import hashlib
import shutil

from lib import ROOT
from lib.downloads import Downloads

SOURCES = ROOT / "clients"
BUILT = ("node_modules", "dist", "target", "__pycache__")
# Arguments of Maven that put the dependencies of a project beside its jar.
COPY_JARS = ("org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies", "-DincludeScope=runtime",
             "-DoutputDirectory=target")


class Packages(Downloads):
    def __init__(self):
        super().__init__("packages")

    def python(self):
        """Returns an interpreter that imports holdfast_lock from its source."""
        python = self.venv("redis==8.2.1", "psycopg[binary]==3.3.11")
        link = next(python.parents[1].glob("lib/python*/site-packages")) / "holdfast_lock.pth"
        if not link.exists():
            link.write_text(f"{SOURCES / 'python' / 'src'}\n")
        return python

    def python_with_wheel(self, name, *others):
        """Returns an interpreter with the built wheel of holdfast_lock, and with `others`, which include redis-py."""
        python, source = self.venv(*others, name=name), SOURCES / "python"
        folder, pip = python.parents[1] / "wheel", self._builder().parent / "pip"

        def make():
            self.fetch([pip, "wheel", "--no-deps", source], cwd=folder)
            self.fetch([pip, "--python", python, "install", "--no-deps", "--force-reinstall", *folder.glob("*.whl")])

        self._once(folder, digest(source / "pyproject.toml", *source.glob("src/**/*.py")), make)
        return python

    def java_project(self):
        """Returns a built copy of the Java library. Its class path is `target/*` there."""
        source, folder = SOURCES / "java", self.home / "java"

        def make():
            self.fetch(["mvn", "-B", "-q", "-DskipTests", "package", *COPY_JARS], cwd=copy_source("java", folder),
                       env={"JDK_JAVA_OPTIONS": "-XX:TieredStopAtLevel=1"})

        self._once(folder, digest(source / "pom.xml", *source.glob("src/**/*.java")), make)
        return folder / "java"

    def node_tarball(self):
        source, folder = SOURCES / "node", self.home / "tarball"

        def make():
            if not (source / "node_modules").exists():
                self.fetch(["npm", "ci", "--no-audit", "--no-fund"], cwd=source)
            self.fetch(["npm", "pack", "--pack-destination", folder], cwd=source)

        self._once(folder, digest(*source.glob("*.json"), *source.glob("src/*")), make)
        return next(folder.glob("*.tgz"))

    def node_project(self, peer="redis@6.4.0"):
        """Returns a directory whose programs can import holdfast-lock and one Redis client."""
        folder = self.home / peer
        self._once(folder, digest(self.node_tarball()), lambda: self.install_node(folder, peer))
        return folder

    def install_node(self, folder, peer):
        self.fetch(["npm", "install", "--prefix", folder, "--prefer-offline", "--no-audit", "--no-fund", peer,
                    self.node_tarball()])


def copy_source(language, folder):
    """Copies a library into `folder`, without what builds have left in it. Returns the copy."""
    return shutil.copytree(SOURCES / language, folder / language, ignore=shutil.ignore_patterns(*BUILT))


def digest(*files):
    return hashlib.sha256(b"".join(file.read_bytes() for file in sorted(files))).hexdigest()


packages = Packages()
