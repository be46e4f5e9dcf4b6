"""Builds the last stage of the real Dockerfile with buildah, around a given binary. That needs no container engine and
no registry, because the base is a Debian from debootstrap."""

import hashlib
import json
import os
import re
import shutil
import tempfile
from dataclasses import dataclass
from pathlib import Path

from lib import ROOT, releases
from lib.downloads import Downloads, install
from lib.image import output

DOCKERFILE = "docs/deploy/Dockerfile"
ENTRY_POINT = "docs/deploy/entrypoint.sh"
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
# Docker adds it to an image that has none.
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True)
class BuiltImage:
    """The files of an image, and its settings. `dataclasses.replace` stands for the options of `docker run`."""

    root: Path
    user: tuple[int, int]
    directory: str
    volume: str
    environment: dict[str, str]
    entrypoint: list[str]
    health_check: list[str]

    def fill_volume(self, folder, target=None):
        """Docker gives a new volume the owner that its directory has in the image, or else root."""
        inside = Path(f"{self.root}{target or self.volume}")
        if inside.exists():
            os.chown(folder, inside.stat().st_uid, inside.stat().st_gid)
            shutil.copymode(inside, folder)
        return folder


class Builder(Downloads):
    """Keeps each image until its binary or its sources change."""

    def __init__(self):
        super().__init__("deploy")

    def build(self, name, top, binary):
        """The image of the checkout `top`."""
        folder, sources = self.home / name, (top / DOCKERFILE, top / ENTRY_POINT, binary)
        key = " ".join(hashlib.sha256(Path(source).read_bytes()).hexdigest() for source in sources)
        self._once(folder, key, lambda: self.export(top, binary, folder))

        config = json.loads((folder / "image.json").read_text())["Docker"]["config"]
        (volume,), (kind, *health_check) = config["Volumes"], config["Healthcheck"]["Test"]
        assert kind == "CMD"
        environment = {"PATH": PATH} | dict(pair.split("=", 1) for pair in config["Env"])
        user = tuple(map(int, config["User"].split(":")))
        return BuiltImage(folder / "root", user, config["WorkingDir"], volume, environment, config["Entrypoint"],
                          health_check)

    def build_last_release(self):
        with tempfile.TemporaryDirectory() as top:
            archive = Path(top) / "sources.tar"
            releases.git("archive", "--output", archive, releases.commit_of(releases.LAST), DOCKERFILE, ENTRY_POINT)
            shutil.unpack_archive(archive, top)
            return self.build("last-image", Path(top), releases.program())

    def export(self, top, binary, folder):
        install("buildah", "strip:binutils")
        base = self.debian_root()
        with tempfile.TemporaryDirectory(dir=self.home) as scratch:
            def buildah(*words):
                storage = ["--root", f"{scratch}/storage", "--runroot", f"{scratch}/run", "--storage-driver", "vfs"]
                return output("buildah", *storage, *words).strip()

            # What the tarball of a release has.
            files = Path(scratch) / "files" / ARCHITECTURE
            files.mkdir(parents=True)
            output("strip", "--strip-debug", "-o", files / "holdfast", binary)
            for name in ("LICENSE", "THIRD-PARTY-LICENSES"):
                shutil.copy(ROOT / "LICENSE", files / name)

            container = buildah("from", "scratch")
            buildah("add", container, base, "/")
            buildah("commit", "--rm", container, re.findall(r"(?m)^FROM (\S+)", (top / DOCKERFILE).read_text())[-1])

            # Only Docker's format has a health check.
            buildah("build", "--isolation", "chroot", "--pull-never", "--format", "docker", "--file", top / DOCKERFILE,
                    "--build-context", f"files={files.parent}", "--build-arg", f"TARGETARCH={ARCHITECTURE}",
                    "--tag", "holdfast", top)
            (folder / "image.json").write_text(buildah("inspect", "--type", "image", "holdfast"))
            Path(buildah("mount", buildah("from", "--pull-never", "holdfast"))).rename(folder / "root")
