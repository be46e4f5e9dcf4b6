"""The programs of Kubernetes, the Debian root of its machines, and the images. All come from packages."""

import json
import os
import shutil
import tempfile
from pathlib import Path

from lib import ROOT
from lib.downloads import CACHE
from lib.image import Image, output

HOME = CACHE / "kubernetes"
DEBIAN, PROGRAMS, PYTHON, BASE = (HOME / "cache" / name for name in ("debian", "programs", "python", "base.tar"))
# The library needs a newer Python than Debian has.
INTERPRETER = HOME / "cache" / "python-3.15"
HELM_VERSION = {"3": "3.19.0", "4": "4.2.0"}[os.environ.get("HELM", "4")]
HELM = HOME / "cache" / f"helm-{HELM_VERSION}"
CONDA = {PROGRAMS: ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd", "coredns"],
         HELM: [f"kubernetes-helm={HELM_VERSION}"], INTERPRETER: ["python=3.15"]}
DEBIAN_PACKAGES = "curl,redis-tools,containerd,runc,containernetworking-plugins,iptables,conntrack,iproute2"
NOT_IN_IMAGES = ["usr/bin/containerd*", "usr/bin/ctr", "usr/sbin/runc", "usr/lib/cni", "var/cache/apt", "var/lib/apt",
                 "dev/*", "usr/share/doc", "usr/share/locale", "usr/share/man", "usr/share/info"]


def install(client):
    for prefix, packages in CONDA.items():
        if not (prefix / "bin").exists():
            client.fetch(["micromamba", "create", "--quiet", "--yes", "-p", prefix, "-c", "conda-forge", *packages])
    if not (PYTHON / "redis").exists():
        client.fetch([client._builder(), "-m", "pip", "install", "--target", PYTHON, "redis==8.2.1"])
    if not BASE.exists():
        shutil.rmtree(DEBIAN, ignore_errors=True)
        output("unshare", "--mount", "debootstrap", "--variant=minbase", f"--include={DEBIAN_PACKAGES}", "bookworm",
               DEBIAN)
        part = BASE.with_suffix(".part")
        output("tar", "-C", DEBIAN, *(f"--exclude=./{path}" for path in NOT_IN_IMAGES), "-cf", part, ".")
        part.rename(BASE)


def holdfast_image(files, binary):
    """Fills `files` with what the last stage of the Dockerfile adds to Debian, and returns the config of the image."""
    image = Image(ROOT / "docs/deploy/Dockerfile", binary)
    output("strip", "--strip-debug", "-o", image.add_scripts(files), binary)
    image.fill_volume(files / image.volume.lstrip("/"))
    return {"User": "{}:{}".format(*image.user), "WorkingDir": image.directory, "Volumes": {image.volume: {}},
            "Entrypoint": image.entrypoint, "Env": [f"{name}={value}" for name, value in image.environment.items()]}


def client_image(files):
    """Has Python, redis-py and the Python library."""
    shutil.copytree(INTERPRETER, files / "opt/python", symlinks=True)
    for source in (PYTHON, ROOT / "clients/python/src"):
        shutil.copytree(source, files / "python", dirs_exist_ok=True)
    return {"User": "10002:10002", "Env": ["PATH=/opt/python/bin:/usr/bin", "PYTHONPATH=/python", "PYTHONUNBUFFERED=1"]}


def write_images(archive, servers):
    """Writes all images in the format of `docker save`. `servers` is {tag: binary}."""
    makers = {"pause:local": lambda _: {"Entrypoint": ["/usr/bin/sleep", "infinity"]}, "client:local": client_image}
    for tag, binary in servers.items():
        makers[f"holdfast:{tag}"] = lambda files, binary=binary: holdfast_image(files, binary)
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
    with tempfile.TemporaryDirectory(dir=HOME) as name:
        folder, manifest = Path(name), []
        os.link(BASE, folder / "base.tar")
        base = output("sha256sum", BASE)[:64]
        for number, (image, make) in enumerate(makers.items()):
            files, layer = folder / "files", folder / f"{number}.tar"
            files.mkdir(0o755)
            config = make(files)
            output("tar", "-C", files, "--numeric-owner", "-cf", layer, ".")
            shutil.rmtree(files)
            layers = [f"sha256:{digest}" for digest in (base, output("sha256sum", layer)[:64])]
            (folder / f"{number}.json").write_text(json.dumps({
                "architecture": architecture, "os": "linux", "config": config,
                "rootfs": {"type": "layers", "diff_ids": layers}}))
            manifest.append({"Config": f"{number}.json", "RepoTags": [image], "Layers": ["base.tar", layer.name]})
        (folder / "manifest.json").write_text(json.dumps(manifest))
        output("tar", "-C", folder, "-cf", archive, *os.listdir(folder))
