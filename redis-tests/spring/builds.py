"""Builds the starter, its tests and the shop, outside of their sources. A build is kept until its sources change."""

import functools
import shutil
import zipfile
from pathlib import Path

from lib import ROOT
from lib.downloads import Downloads
from lib.packages import BUILT, SOURCES, copy_source, digest, packages

HERE = Path(__file__).resolve().parent
SHOP = ROOT / "docs/examples/shop"
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# The oldest and the newest Boot, each with a ShedLock, a Redisson, a MyBatis and a MyBatis-Spring of its time.
BOOTS = {"4.0.11": ("7.5.0", "4.1.0", "3.5.19", "4.0.0"), "4.2.1": ("7.13.0", "4.9.0", "3.6.0", "4.1.0")}


def state(project):
    return digest(project / "pom.xml", *filter(Path.is_file, project.glob("src/**/*")))


class Builds(Downloads):
    def mvn(self, folder, *words):
        self.fetch(["mvn", "-B", "-q", *words], cwd=folder, env={"MAVEN_OPTS": " ".join(QUICK_JVM)})

    @functools.cached_property
    def jars(self):
        """The library and the starter of this checkout, which are also installed for Maven."""
        library, folder = packages.java_project() / "target/holdfast-lock-0.13.0.jar", self.home / "starter"

        def make():
            self.mvn(folder, "org.apache.maven.plugins:maven-install-plugin:3.2.0:install-file", f"-Dfile={library}")
            shutil.copy(library, folder)
            self.mvn(copy_source("spring", folder), "-DskipTests", "install")

        self._once(folder, digest(library) + state(SOURCES / "spring"), make)
        return [folder / library.name, folder / "spring/target/holdfast-spring-boot-starter-0.13.0.jar"]

    @property
    def tests(self):
        return self.jars[1].with_name("test-classes")

    def class_path(self, boot, beside="alone"):
        """The jars of an application that depends on the starter, with the versions that `boot` selects. `beside` can
        add a profile of pom.xml."""
        shedlock, redisson, mybatis, mybatis_spring = BOOTS[boot]
        versions = [f"-Dboot.version={boot}", f"-Dshedlock.version={shedlock}", f"-Dmybatis.version={mybatis}",
                    f"-Dmybatis-spring.version={mybatis_spring}", f"-Dredisson.version={redisson}",
                    f"-Dbeside={beside}"]
        ours, folder = self.jars, self.home / f"boot-{boot}-{beside}"
        poms = digest(HERE / "pom.xml", SOURCES / "java/pom.xml", SOURCES / "spring/pom.xml")
        self._once(folder, f"{versions} {poms}", lambda: self.mvn(
            HERE, "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies", *versions,
            "-DexcludeGroupIds=holdfast", f"-DoutputDirectory={folder}"))
        return [*ours, *sorted(folder.glob("*.jar"))]

    def kotlin(self, boot):
        """The class path with KotlinTest.kt."""
        path, source, folder = self.class_path(boot, "kotlin"), HERE / "KotlinTest.kt", self.home / "kotlin"
        self._once(folder, digest(source, *path[:2]), lambda: self.fetch(java(
            path, "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler", "-no-stdlib", "-no-reflect", "-jvm-target", "25",
            "-cp", ":".join(map(str, [self.tests, *path])), "-d", folder, source)))
        return [folder, *(jar for jar in path if "kotlin-compiler" not in jar.name)]

    def compiled(self, boot, name):
        """The class path with the Java file `name`, which can use Lombok, Spring Security and Spring Integration."""
        path, source, folder = self.class_path(boot, "frameworks"), HERE / f"{name}.java", self.home / name
        self._once(folder, digest(source, *path[:2]), lambda: self.fetch(javac([self.tests, *path], folder, source)))
        return [folder, *path]

    def mysql(self):
        """The directory with the binaries of MySQL, which Debian does not package."""
        folder, wanted = self.home / "mysql", ["mysql-server=8.4", "mysql-client=8.4"]
        self._once(folder, f"{wanted}", lambda: self.fetch(
            ["micromamba", "create", "-q", "-y", "--prefix", folder / "env", "--channel", "conda-forge", *wanted]))
        return folder / "env/bin"

    def shop(self, fenced):
        """The class path of the shop. Without `fenced`, that attribute is removed from its source."""
        folder = self.home / ("shop" if fenced else "shop-without-fence")

        def make():
            copy = shutil.copytree(SHOP, folder / "source", ignore=shutil.ignore_patterns(*BUILT))
            if not fenced:
                self.patch(copy / "src/main/java/shop/Shop.java", ", fenced = true", "")
            self.mvn(copy, "package")
            # Unpacked, it starts faster.
            zipfile.ZipFile(copy / "target/shop.jar").extractall(folder)
            for jar in folder.glob("BOOT-INF/lib/holdfast-*"):
                jar.unlink()

        ours = self.jars
        self._once(folder, state(SHOP) + digest(SOURCES / "java/pom.xml", SOURCES / "spring/pom.xml"), make)
        return [*ours, folder / "BOOT-INF/classes", folder / "BOOT-INF/lib/*"]


def java(class_path, *words):
    return ["java", *QUICK_JVM, "-Xmx512m", "-cp", ":".join(map(str, class_path)), *words]


def javac(class_path, output, *sources):
    return ["javac", *(f"-J{option}" for option in QUICK_JVM), "-parameters", "-proc:full",
            "-cp", ":".join(map(str, class_path)), "-d", output, *sources]


builds = Builds("spring")
