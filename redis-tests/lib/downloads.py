"""Downloads packages of Python, Node.js, Rust, Java and Debian once, into target/clients."""

import fcntl
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from lib import ROOT

CACHE = ROOT / "target" / "clients"
# Build tools for source packages. Each suite lists its other packages.
BUILDERS = ("pip==26.3.1", "setuptools==84.2.1", "wheel==0.48.0", "hatchling==1.33.0")
# Time limit for a download.
FETCH_LIMIT_S = 300


class Missing(Exception):
    """A suite cannot run."""


def install(*programs):
    """Installs Debian's package of each PROGRAM[:PACKAGE] that is missing."""
    subprocess.run([ROOT / ".ci" / "install", *programs], check=True)


class Downloads:
    """The packages of one suite. `home` is kept for the next run, and `scratch` is not."""

    def __init__(self, name):
        self.home = CACHE / name
        self.home.mkdir(parents=True, exist_ok=True)
        self.scratch = tempfile.TemporaryDirectory(prefix="holdfast-clients-")

    def _once(self, folder, key, make):
        """Runs `make` to fill `folder`, unless an earlier call with the same `key` has done so."""
        mark = folder / ".made-of"
        # Some folders contain absolute paths, so those of a moved checkout are made again.
        key = f"{ROOT} {key}"
        folder.parent.mkdir(parents=True, exist_ok=True)
        # Suites that run at the same time share some folders.
        with open(f"{folder}.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if mark.exists() and mark.read_text() == key:
                return
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            make()
            mark.write_text(key)

    def fetch(self, command, cwd=None, env=None):
        """Runs a command that downloads something. Repeats it once if it fails."""
        for attempt in (1, 2):
            try:
                done = subprocess.run([str(word) for word in command], cwd=cwd, capture_output=True, text=True,
                                      timeout=FETCH_LIMIT_S, check=False, env={**os.environ, **(env or {})})
            except FileNotFoundError as error:
                raise Missing(f"{command[0]} is needed") from error
            except subprocess.TimeoutExpired:
                done = None
            if done is not None and done.returncode == 0:
                return done.stdout
        output = "no answer" if done is None else (done.stdout + done.stderr)[-1500:]
        raise Missing(f"{' '.join(str(word) for word in command)}: {output}")

    def venv(self, *packages, name="venv"):
        """Returns a Python interpreter with `packages`, each with a fixed version."""
        folder = self.home / name
        python = folder / "bin" / "python"

        def make():
            self.fetch([sys.executable, "-m", "venv", "--without-pip", folder])
            pip = self._builder().parent / "pip"
            self.fetch([pip, "--python", python, "install", "-q", "--disable-pip-version-check", *packages])

        self._once(folder, f"{sys.version} {' '.join(packages)}", make)
        return python

    def make_importable(self, *packages):
        """Like `venv`, and this process can import the packages too."""
        python = self.venv(*packages)
        sys.path.insert(0, str(next(python.parents[1].glob("lib/python*/site-packages"))))
        return python

    def _builder(self):
        folder = CACHE / "builder"

        def make():
            self.fetch([sys.executable, "-m", "venv", folder])
            self.fetch([folder / "bin" / "pip", "install", "-q", "--disable-pip-version-check", *BUILDERS])

        self._once(folder, f"{sys.version} {' '.join(BUILDERS)}", make)
        return folder / "bin" / "python"

    def sdist(self, package, version):
        """Returns the unpacked source package, which contains the tests. The wheel does not."""
        folder = self.home / "source"
        pip = self._builder().parent / "pip"
        env = {"PATH": f"{pip.parent}:{os.environ['PATH']}"}
        self._once(folder, f"{package} {version}", lambda: self.fetch(
            [pip, "download", "-q", "--disable-pip-version-check", "--no-deps", "--no-build-isolation", "--no-binary",
             ":all:", "-d", folder, f"{package}=={version}"], env=env))
        return self.unpack(folder)

    def npm_tarball(self, package, version):
        """Returns the unpacked npm package."""
        folder = self.home / "source"
        self._once(folder, f"{package} {version}",
                   lambda: self.fetch(["npm", "pack", "--silent", f"{package}@{version}"], cwd=folder))
        return self.unpack(folder)

    def unpack(self, folder):
        """Unpacks the archive in `folder` into a temporary directory, so that patches apply to the original files."""
        archive = next(path for path in folder.iterdir() if path.suffix in (".gz", ".tgz"))
        place = Path(tempfile.mkdtemp(dir=self.scratch.name))
        with tarfile.open(archive) as tar:
            tar.extractall(place)
        return next(place.iterdir())

    def npm(self, **packages):
        """Returns a directory with `packages` in node_modules. Names with special characters need `npm(**{...})`."""
        folder = self.home / "npm"
        pins = json.dumps({"private": True, "dependencies": packages})

        def make():
            (folder / "package.json").write_text(pins)
            self.fetch(["npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"], cwd=folder)

        self._once(folder, pins, make)
        return folder

    def crate_tests(self, workspace, member, crate, patches=()):
        """Returns a copy of a cargo workspace in which `member` also contains the published tests of `crate`. `patches`
        are (file, old, new)."""
        command = ["cargo", "metadata", "--locked", "--format-version", "1", "--filter-platform", "host-tuple"]
        metadata = self.fetch(command, cwd=workspace)
        found = next(package for package in json.loads(metadata)["packages"] if package["name"] == crate)
        tests = Path(found["manifest_path"]).parent / "tests"
        copy = self.home / "workspace"

        def make():
            shutil.copytree(workspace, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target"))
            # The relative paths of dependencies start at the original.
            manifest = copy / "Cargo.toml"
            manifest.write_text(manifest.read_text().replace('path = "../', f'path = "{workspace}/../'))
            shutil.copytree(tests, copy / member / "tests")
            for file, old, new in patches:
                self.patch(copy / member / "tests" / file, old, new)

        ours = hashlib.sha256()
        for path in sorted(workspace.rglob("*")):
            ours.update(path.read_bytes() if path.is_file() else b"")
        self._once(copy, f"{crate} {found['version']} {patches} {ours.hexdigest()}", make)
        return copy

    def folder(self, name):
        """Returns a new temporary directory."""
        folder = Path(self.scratch.name) / name
        folder.mkdir()
        return folder

    def debian(self, package):
        """Returns the program with the name of a Debian package: the installed one, or one from the unpacked package.
        It does not install the package, because that would start a service."""
        if found := shutil.which(package):
            return Path(found)
        folder = self.home / "debian"

        def make():
            download = f"apt-get download {package}"
            self.fetch(["sh", "-c", f"{download} || {{ apt-get update && {download}; }}"], cwd=folder)
            self.fetch(["sh", "-c", "dpkg -x *.deb ."], cwd=folder)

        self._once(folder, package, make)
        return next(folder.glob(f"usr/*bin/{package}"))

    def debian_13(self, *packages):
        """Returns a directory with these packages of Debian 13, unpacked. They must not contain binaries."""
        folder = self.home / "debian-13"

        def make():
            mirror = self.fetch(["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]).split()[0]
            keys = "/usr/share/keyrings/debian-archive-keyring.gpg"
            (folder / "sources.list").write_text(f"deb [signed-by={keys}] {mirror} trixie main\n")
            (folder / "lists/partial").mkdir(parents=True)
            apt = ["apt-get", f"-oDir::Etc::SourceList={folder}/sources.list", "-oDir::Etc::SourceParts=-",
                   f"-oDir::State::Lists={folder}/lists", f"-oDir::Cache={folder}"]
            self.fetch([*apt, "update"])
            self.fetch([*apt, "download", *packages], cwd=folder)
            self.fetch(["sh", "-c", "for deb in *.deb; do dpkg -x $deb .; done"], cwd=folder)

        self._once(folder, " ".join(packages), make)
        return folder

    def debian_root(self):
        """Returns a directory with a minimal Debian 12, whose apt has the settings of this machine for downloads."""
        install("debootstrap")
        folder = self.home / "debian-root"

        def make():
            root = folder / "root"
            # It mounts /proc, and takes too long for `fetch` on a busy machine.
            subprocess.run(["unshare", "--mount", "debootstrap", "--variant=minbase", "bookworm", root],
                           stdout=subprocess.DEVNULL, check=True)
            self.fetch(["chroot", root, "apt-get", "clean"])
            settings = ["Acquire::Check-Date", "Acquire::Check-Valid-Until", "Acquire::http"]
            (root / "etc/apt/apt.conf.d/99host").write_text(self.fetch(["apt-config", "dump", *settings]))

        self._once(folder, "bookworm", make)
        return folder / "root"

    def php_with_predis(self, *packages):
        """Returns the command that runs a PHP program which uses Debian's Predis, and its other `packages`."""
        install("php:php-cli")
        folder = self.home / "predis"
        command = f"apt-get download php-predis {' '.join(packages)} && for deb in *.deb; do dpkg -x $deb .; done"
        self._once(folder, command, lambda: self.fetch(["sh", "-c", command], cwd=folder))
        return ["php", "-d", f"include_path={folder}/usr/share/php", "-d", "display_errors=stderr"]

    def maven(self, project):
        """Builds a Maven project and returns its output directory. The project writes its classes to `${out}/classes`
        and its dependencies to `${out}/lib`. Runs Maven only if a file of the project has changed."""
        folder = CACHE / "maven" / project.name
        digest = hashlib.sha256()
        for path in sorted([project / "pom.xml", *(project / "src").rglob("*.java")]):
            digest.update(f"{path.relative_to(project)}\0{path.read_text()}\0".encode())
        self._once(folder, digest.hexdigest(),
                   lambda: self.fetch(["mvn", "-B", "-q", f"-Dout={folder}", "process-classes"], cwd=project))
        return folder

    def patch(self, path, old, new):
        """Replaces `old` in a downloaded file. It is an error if the file does not contain `old`."""
        text = path.read_text()
        if old not in text:
            raise Missing(f"{path.name} does not hold {old!r}")
        path.write_text(text.replace(old, new))

    def replace(self, folder, *changes):
        """Replaces text, such as a port, in all Python files below `folder`. `changes` are (old, new); each `old` must
        occur in at least one file."""
        files = {path: path.read_text() for path in folder.rglob("*.py")}
        for old, new in changes:
            if not any(old in text for text in files.values()):
                raise Missing(f"{folder.name} does not hold {old!r}")
            files = {path: text.replace(old, new) for path, text in files.items()}
        for path, text in files.items():
            path.write_text(text)
