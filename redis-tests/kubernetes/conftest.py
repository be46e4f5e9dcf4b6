"""Starts a real Kubernetes, and gives each test a namespace. It needs root and cgroup v1, and pulls no image.

HELM=3 uses Helm 3 instead of 4. To look at a failure, run with `--pdb`, and call `namespace.kubectl(..)` there.
"""

import time
from contextlib import contextmanager

import pytest
from kubernetes import containment, kube, packages
from kubernetes.release import Namespace, remove_namespaces
from lib import BINARY, evidence, releases
from lib.downloads import Downloads, install

# The tests that begin with the image of the last release.
UPGRADES = {"test_manifest", "test_upgrade"}


@pytest.fixture(scope="module")
def kubernetes(request):
    install("debootstrap", "strip:binutils")
    packages.install(Downloads("kubernetes"))
    upgrades = any(test.name in UPGRADES for test in request.session.items)
    containment.remove_all()
    request.addfinalizer(containment.remove_all)
    kube.start({"local": BINARY} | ({releases.LAST: releases.program()} if upgrades else {}))


@pytest.fixture
def namespace(kubernetes, request):
    remove_namespaces()
    kube.remove_spare_machines()
    kube.run("kubectl", "uncordon", *(f"node-{number}" for number in kube.MACHINES))
    namespace = Namespace(request.node.name.removeprefix("test_"))
    evidence.keep("pods.txt", namespace.describe)
    return namespace


@pytest.fixture
def step():
    @contextmanager
    def step(title):
        print(title, flush=True)
        start = time.monotonic()
        yield
        print(f"  passed in {time.monotonic() - start:.0f} s", flush=True)

    return step
