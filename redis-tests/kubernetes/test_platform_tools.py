"""The tools of a platform team handle the chart."""

import json
import shutil
from datetime import datetime

from kubernetes import kube
from kubernetes.containment import RUN
from kubernetes.imitations import copy_namespace, render, sync
from kubernetes.load import Clients
from kubernetes.packages import HELM_VERSION
from kubernetes.release import BASE_VALUES, CHART, Release
from kubernetes.steps import LongLock, back_up
from lib import releases
from lib.image import output

FORCE = ["--force"] if HELM_VERSION < "4" else ["--force-replace", "--server-side=false"]


def test_drill(step, namespace):
    release = Release(namespace)
    with step("helm install under a quota for memory limits"):
        namespace.kubectl("create", "quota", "memory", "--hard=limits.memory=4Gi")
        release.install()
        release.wait_until_healthy()
        namespace.kubectl("delete", "quota", "memory")
        assert release.redis_cli("SET key 1") == "OK"
    with step("the pods of a restored namespace wait"):
        # Without a lease the cluster writes nothing, so all snapshots show the same moment.
        copy = Release(copy_namespace(namespace))
        lock, clients = LongLock(release), Clients(namespace)
        for pod in release.pods():
            copy.wait_for_log(pod, f"were written by {pod}.holdfast-nodes.{namespace.name}.svc")
        assert not copy.ready()
    with step("after the command, the copy runs separately"), clients.undisturbed():
        for pod in copy.pods():
            copy.execute(pod, "touch", "start-anyway")
        copy.wait_until_healthy()
        assert copy.redis_cli("GET key") == "1"
        assert copy.redis_cli("SET drill 1") == "OK"
    with step("both restart, and stay separate"), clients.undisturbed():
        copy.kubectl("delete", "pod", *copy.pods(), "--grace-period=1")
        release.restart()
        created = [datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) for pod in release.pods().values()]
        assert (max(created) - min(created)).seconds > kube.DNS_CACHE_S, "DNS may have had no valid address"
        copy.wait_until_healthy()
        assert (release.redis_cli("EXISTS drill"), copy.redis_cli("EXISTS drill")) == ("0", "1")
        assert copy.namespace.name not in release.execute("holdfast-0", "holdfast", "status")
        lock.check()


def parent_chart(folder):
    shutil.copytree(CHART, folder / "charts/holdfast")
    (folder / "templates").mkdir()
    (folder / "Chart.yaml").write_text(json.dumps({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0",
        "dependencies": [{"name": "holdfast", "version": "*", "condition": "holdfast.enabled"}]}))
    (folder / "templates/shop.yaml").write_text(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: shop}\ndata: {build: '{{ .Values.build }}'}\n")
    return folder


def test_subchart(step, namespace):
    shop, release = Release(namespace, "shop", parent_chart(RUN / namespace.name)), Release(namespace, "shop-holdfast")
    with step("an application adds holdfast to its release"):
        shop.change("install", "holdfast.enabled=false", *(f"holdfast.{it}" for it in BASE_VALUES))
        shop.upgrade("holdfast.enabled=true", "holdfast.commonLabels.team=shop")
        release.wait_until_healthy()
        lock = LongLock(release)
    with step("while a node is down, the application can change, but the nodes cannot"):
        # The pod gets no new volume, so it stays away.
        namespace.kubectl("create", "quota", "claims", "--hard=persistentvolumeclaims=2")
        namespace.kubectl("delete", "pvc", "data-shop-holdfast-0", "--wait=false")
        namespace.kubectl("delete", "pod", "shop-holdfast-0")
        shop.upgrade("build=2", wait=False)
        assert namespace.get("configmap", "shop")["data"] == {"build": "2"}
        shop.helm("rollback")
        assert "UPGRADE FAILED" in shop.upgrade("holdfast.config.timeout=100", check=False)
        assert "A node is down" in release.job_log("shop-holdfast-before-update")
        lock.check()
    with step("after the password was replaced in one step, the hook names the repair"):
        release.change_secret({"password": "another"})
        assert "UPGRADE FAILED" in shop.upgrade("holdfast.config.timeout=100", check=False)
        assert "rollout restart statefulset/shop-holdfast" in release.job_log("shop-holdfast-before-update")
    with step("a running cluster gets no new Secret"):
        namespace.kubectl("delete", "secret", release.name)
        assert "The Secret shop-holdfast is missing" in shop.upgrade(check=False)


def test_argo(step, namespace):
    release = Release(namespace)
    # It stands for an ExternalSecret in the same application.
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "own"},
              "stringData": {"password": "word", "cluster-secret": "other"}}

    def deploy(*values, **job_pod):
        """Returns the name of the Job that sets the members."""
        objects = render(release, "existingSecret=own", "allowSameMachine=true", "backup.enabled=true", *values)
        job = next((it for it in objects if it["metadata"]["name"].startswith("holdfast-members-")), None)
        if job:
            job["spec"]["template"]["spec"].update(job_pod)
        has_succeeded, log = sync(release, [secret, *objects])
        assert has_succeeded, log
        return job and job["metadata"]["name"]

    def stop():
        deploy("replicas=0")
        kube.wait("all pods are gone", lambda: not release.pods())

    def versions():
        return {(it["kind"], it["metadata"]["name"]): it["metadata"]["resourceVersion"]
                for it in namespace.get("secret,configmap,service,controllerrevision")["items"]}

    with step("a sync without a Secret of one's own fails"):
        has_succeeded, log = sync(release, render(release))
        assert not has_succeeded and "set existingSecret" in log, log
    with step("nothing is bootstrapped without the API server"):
        job = deploy("replicas=5", hostAliases=[{"ip": "127.0.0.1", "hostnames": ["kubernetes.default.svc"]}])
        release.wait_for_log(f"job/{job}", "Let this pod reach the API server")
        release.wait_for_log("holdfast-0", "members bootstrap")
        assert not release.ready()
    for count in (5, 3, 5):
        with step(f"a sync with {count} nodes"):
            assert release.job_succeeds(deploy(f"replicas={count}"))
            release.wait_until_healthy(count, is_spread=False)
    with step("a sync that changes nothing does nothing"):
        lock, before = LongLock(release), versions()
        assert release.job_succeeds(deploy("replicas=5"))
        assert versions() == before
        lock.check()
    restoring = "restore.claim=holdfast-backups"
    with step("a restore over the old claims fails, with and without the record"):
        back_up(release)
        stop()
        job = deploy(restoring, "replicas=5")
        assert not release.job_succeeds(job) and "Nothing was restored" in release.job_log(job)
        namespace.kubectl("delete", "configmap", "holdfast-cluster")
        job = deploy(restoring, "replicas=5")
        assert not release.job_succeeds(job) and "Nothing was restored" in release.job_log(job)
        release.wait_until_healthy(5, is_spread=False)
    with step("a restore waits while the claim of a fourth node exists"):
        stop()
        namespace.kubectl("delete", "pvc", *(f"data-holdfast-{number}" for number in range(3)))
        job = deploy(restoring)
        release.wait_for_log(f"job/{job}", "Delete the claim data-holdfast-3")
    with step("a restore does not choose between the backups of two clusters"):
        volumes = {claim: RUN / "shared" / volume for claim, volume in release.claims().items() if volume}
        newest = max(volumes["holdfast-backups"].glob("*.rdb"))
        shutil.copy(newest, newest.with_name("other-holdfast-29990101T000000Z.rdb"))
        namespace.kubectl("delete", "pvc", "data-holdfast-3", "data-holdfast-4")
        assert not release.job_succeeds(job) and "set restore.file" in release.job_log(job)
    with step("the named backup is restored once"):
        restoring += f",restore.file={newest.name}"
        assert release.job_succeeds(deploy(restoring))
        release.wait_until_healthy(is_spread=False)
        assert release.redis_cli("DEL long") == "1"
        assert release.job_succeeds(deploy(restoring))
        assert release.redis_cli("EXISTS long") == "0"
    with step("a volume of the earlier cluster does not start beside the new one"):
        claim = {"namespace": namespace.name, "name": "data-holdfast-3"}
        [volume] = kube.add_volumes(1, claimRef=claim)
        output("cp", "--archive", f"{volumes['data-holdfast-3']}/.", RUN / "shared" / volume)
        deploy("replicas=5")
        release.wait_for_log("holdfast-3", "were written by a node of another cluster")


def test_upgrade(step, namespace):
    folder = RUN / namespace.name
    releases.git("archive", "--prefix=holdfast/", f"--output={folder}.tgz",
                 f"{releases.commit_of(releases.LAST)}:docs/deploy/chart")
    release = Release(namespace)
    with step("the last release, in its own chart"):
        Release(namespace, chart=f"{folder}.tgz").install(f"image.tag={releases.LAST}")
        release.wait_until_healthy()
        secret, claims, lock, clients = release.secret(), release.claims(), LongLock(release), Clients(namespace)
        kube.wait("the cluster is recorded", lambda: "holdfast-cluster" in namespace.kubectl("get", "configmaps"))
        date = namespace.get("configmap", "holdfast-cluster")["data"]["bootstrapped"]
    with step("an upgrade that fails can be rolled back"), clients.undisturbed():
        release.upgrade("config.timeout=never", wait=False)
        kube.wait("the last pod fails", lambda: "CrashLoopBackOff" in json.dumps(release.pods().get("holdfast-2")))
        release.helm("rollback", "--wait", "--timeout=10m")
        release.wait_until_healthy()
    with step("it upgrades with its data, its Secret and the record of its bootstrap"), clients.undisturbed():
        # A volume without this file must start too.
        release.execute("holdfast-1", "rm", "written-by")
        # With this flag, the templates get no defaults for new values.
        release.change("upgrade", "image.tag=local", flags=["--reuse-values"])
        release.wait_until_healthy()
        assert (release.secret(), release.claims()) == (secret, claims)
        assert namespace.get("configmap", "holdfast-cluster")["data"]["bootstrapped"] == date
        lock.check()
    with step("after the loss of all volumes, a forced upgrade bootstraps nothing"):
        clients.stop()
        release.lose_volumes(*release.pods())
        release.change("upgrade", flags=["--reset-then-reuse-values", *FORCE], wait=False)
        release.check_that_job_waits()
    with step("neither does a reinstallation"):
        release.helm("uninstall", "--wait")
        kube.wait("all pods are gone", lambda: not release.pods())
        release.install(wait=False)
        release.check_that_job_waits()
        release.helm("uninstall")
        namespace.kubectl("delete", "pvc", "--all")
        assert "delete configmap holdfast-cluster" in release.install(check=False)
