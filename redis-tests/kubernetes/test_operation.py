"""The Helm chart and the plain manifest through updates, faults, scaling and restores, while clients hold locks."""

import json
import secrets
import time

from kubernetes import kube
from kubernetes.load import Clients
from kubernetes.release import DEPLOY, Release
from kubernetes.steps import LONG_LOCK, LongLock, back_up
from lib import releases


def update_while_a_pod_is_down(release):
    """Kubernetes begins with the last pod, and does not look at the others."""
    machine = release.machines()["holdfast-0"]
    release.kubectl("drain", machine, "--timeout=120s")
    # The other machines have a node already.
    kube.wait("the pod waits for a machine", lambda: "Unschedulable" in json.dumps(release.pods().get("holdfast-0")))
    other = release.machines()["holdfast-1"]
    refusal = release.kubectl("drain", other, "--dry-run=server", "--timeout=3s", check=False)
    assert "disruption budget" in refusal, refusal
    last = release.pods()["holdfast-2"]["metadata"]["uid"]
    assert "UPGRADE FAILED" in release.upgrade("config.slowlog-max-len=300", check=False)
    assert "A node is down" in release.kubectl("logs", "job/holdfast-before-update")
    release.kubectl("rollout", "restart", "statefulset/holdfast")
    kube.wait("the update begins", lambda: "deletionTimestamp" in release.pods()["holdfast-2"]["metadata"])
    # Longer than the stop of a pod that does not wait.
    time.sleep(20)
    assert release.pods()["holdfast-2"]["metadata"]["uid"] == last
    release.kubectl("uncordon", machine)
    release.wait_until_healthy()


def rotate_password(release, clients):
    """Follows the manual. Returns the clients that have the new password."""
    old, new = release.secret()["password"], secrets.token_hex(20)
    with clients.undisturbed():
        release.change_secret({"password-alternate": new})
        release.restart()
        release.change_secret({"password": new, "password-alternate": old})
        successors = Clients(release.namespace, "successors")
    clients.stop()
    with successors.undisturbed():
        release.change_secret({"password-alternate": None})
        release.restart()
    assert "WRONGPASS" in release.kubectl("exec", "-i", "holdfast-0", "--", "redis-cli", input=f"AUTH {old}\n")
    return successors


def test_faults(step, namespace):
    release = Release(namespace)
    with step("an installation with a wrong image is repaired as the manual says"):
        # This Service would give each pod the variable HOLDFAST_HTTP_PORT.
        namespace.kubectl("create", "service", "clusterip", "holdfast-http", "--tcp=80:9121")
        release.install("image.tag=missing", "image.pullPolicy=Never", wait=False)
        release.upgrade("image.tag=local", wait=False)
        # Kubernetes replaces the second pod only when the first is ready, which it cannot become alone.
        namespace.kubectl("delete", "pod", "holdfast-0", "holdfast-1")
        release.wait_until_healthy()
        release.helm("test")
        lock, clients = LongLock(release), Clients(namespace)
    with step("the power-off of the leader's machine"), clients.undisturbed():
        leader = release.leader()
        machine = int(release.machines()[leader].removeprefix("node-"))
        kube.power_off(machine)
        kube.wait("Kubernetes notices it", lambda: leader not in release.ready())
        clients.wait_for_progress()
        kube.start_machines(machine)
        release.wait_until_healthy()
    with step("the leader loses its volume"), clients.undisturbed():
        release.lose_volumes(release.leader())
        release.wait_until_healthy()
    with step("a drain, and an update while that pod is down"), clients.undisturbed():
        update_while_a_pod_is_down(release)
    with step("a password rotation"):
        clients = rotate_password(release, clients)
    with step("a rolling update"), clients.undisturbed():
        secret = release.secret()
        release.upgrade("config.slowlog-max-len=2000000")
        release.wait_until_healthy()
        assert release.redis_cli("CONFIG GET slowlog-max-len").split()[1] == "2000000"
        assert release.secret() == secret
    with step("a wrong option stops at the first pod, and a rollback repairs it"), clients.undisturbed():
        release.upgrade("config.timeout=never", wait=False)
        kube.wait("the last pod fails", lambda: "CrashLoopBackOff" in json.dumps(release.pods().get("holdfast-2")))
        release.helm("rollback", "--wait", "--timeout=10m")
        release.wait_until_healthy()
    with step("all pods return with new addresses"):
        clients.stop()
        namespace.kubectl("delete", "pod", *release.pods(), "--grace-period=1")
        release.wait_until_healthy()
        lock.check()
    with step("two lost volumes need a reset"):
        release.lose_volumes("holdfast-1", "holdfast-2")
        kube.wait("no pod is ready", lambda: not release.ready())
        release.execute("holdfast-0", "holdfast", "members", "reset", "--yes", check=False)
        kube.wait("the node continues alone", lambda: release.ready() == ["holdfast-0"])
        release.upgrade()
        release.wait_until_healthy()
        lock.check()
    with step("users come from the Secret"):
        release.change_secret({"users.acl": "user orders on >word ~* +ping\n"})
        release.upgrade("config.aclfile=/etc/holdfast/secrets/users.acl", "resources.limits.memory=256Mi")
        release.wait_until_healthy()
        assert release.redis_cli("--user orders PING", "word") == "PONG"
        assert "WRONGPASS" in release.redis_cli("PING", "word")
    with step("writes are refused before the memory limit is reached"):
        replies = release.redis_cli("-r 300 EVAL \"return redis.call('SET', redis.call('INCR', 'n'), "
                                    "string.rep('x', 1000000))\" 0")
        assert replies.startswith("OK") and "OOM" in replies, replies[-300:]
        release.wait_until_healthy()
        lock.check()
        assert not any(pod["status"]["containerStatuses"][0]["restartCount"] for pod in release.pods().values())


def test_scaling(step, namespace):
    release = Release(namespace)
    with step("helm install"):
        release.install()
        release.wait_until_healthy()
        lock, clients = LongLock(release), Clients(namespace)
    with step("five nodes wait for five machines, and a rollback ends that"), clients.undisturbed():
        release.upgrade("replicas=5", wait=False)
        kube.wait("two pods wait", lambda: json.dumps(release.pods()).count('"Unschedulable"') == 2)
        release.helm("rollback", "--wait", "--timeout=10m")
        release.wait_until_healthy()
    kube.start_machines(*kube.SPARE)
    for title, count in [("3 to 5", 5), ("5 to 3", 3), ("3 to 5 with the old volumes", 5)]:
        with step(title), clients.undisturbed():
            release.upgrade(f"replicas={count}")
            release.wait_until_healthy(count)
            release.helm("test")
    with step("a rollback to 3 removes the members before their pods"), clients.undisturbed():
        release.execute("holdfast-0", "holdfast", "failover", f"holdfast-4.holdfast-nodes.{namespace.name}.svc")
        release.helm("rollback")
        assert len(release.members()) == 3
        release.wait_until_healthy()
    with step("scaling to zero keeps the volumes and the locks"):
        clients.stop()
        claims = release.claims()
        release.upgrade("replicas=0")
        kube.wait("all pods are gone", lambda: not release.pods())
        release.upgrade("replicas=3")
        release.wait_until_healthy()
        assert release.claims() == claims
        lock.check()


def define_monitoring_kinds():
    """Lets the API server store the objects for the Prometheus Operator, which does not run here."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in ("ServiceMonitor", "PrometheusRule"):
        plural = f"{kind.lower()}s"
        kube.run("kubectl", "apply", "-f", "-", input=json.dumps({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.monitoring.coreos.com"},
            "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}}))
    kube.run("kubectl", "wait", "crd", "--all", "--for=condition=Established")


def scrape(release):
    """Fetches the metrics of each pod as the ServiceMonitor says."""
    namespace = release.namespace
    monitor = namespace.get("servicemonitor", release.name)["spec"]
    [endpoint] = monitor["endpoints"]
    selector = ",".join(f"{name}={value}" for name, value in monitor["selector"]["matchLabels"].items())
    [service] = namespace.get("services", f"--selector={selector}")["items"]
    [port] = [it["port"] for it in service["spec"]["ports"] if it["name"] == endpoint["port"]]

    def read(reference):
        return Release(namespace, reference["name"]).secret()[reference["key"]]

    login = ":".join(read(endpoint["basicAuth"][part]) for part in ("username", "password"))
    host = endpoint["tlsConfig"]["serverName"]
    for pod in release.pods().values():
        metrics = kube.run("curl", "-fsS", "--cacert", "/dev/stdin", "--user", login, "--resolve",
                           f"{host}:{port}:{pod['status']['podIP']}", f"{endpoint['scheme']}://{host}:{port}/metrics",
                           input=read(endpoint["tlsConfig"]["ca"]["secret"]))
        assert "\nholdfast_" in metrics, metrics
    assert f'job=\\"{endpoint["relabelings"][0]["replacement"]}\\"' in json.dumps(namespace.get("prometheusrule"))
    assert json.loads(namespace.get("configmap", f"{release.name}-dashboard")["data"]["holdfast.json"])["panels"]


def test_restore(step, namespace):
    first, second = Release(namespace), Release(namespace, "restored-holdfast")
    values = ["tls.enabled=true", "monitoring.enabled=true", "networkPolicy.enabled=true", "backup.enabled=true",
              "backup.keep=2", "networkPolicy.egress.enabled=true"]
    with step("helm install with all switches"):
        define_monitoring_kinds()
        first.install(*values)
        first.wait_until_healthy()
        first.helm("test")
        scrape(first)
        secret, lock = first.secret(), LongLock(first)
    with step("changes that would break the cluster are refused"):
        assert "tls.enabled cannot change" in first.upgrade("tls.enabled=false", check=False)
        assert "storage.size=5Gi" in first.upgrade("storage.size=1Gi", check=False)
        assert "Nothing would be restored" in first.upgrade("restore.claim=holdfast-backups", check=False)
    with step("an uninstall keeps the secrets and the data"):
        first.helm("uninstall")
        kube.wait("all pods are gone", lambda: not first.pods())
        assert "needs new volumes" in first.install("restore.claim=holdfast-backups", check=False)
        first.install(*values)
        first.wait_until_healthy()
        assert first.secret() == secret
        first.wait_for_new_service()
        lock.check()
    with step("backups replace the oldest one"):
        assert "removed" not in back_up(first)
        # From now on, a backup has the users and the old password.
        assert first.redis_cli("ACL SETUSER orders on nopass").endswith("OK")
        assert first.redis_cli("SET key from-the-backup") == "OK"
        assert back_up(first).count("removed") == 1
        first.helm("uninstall")
    with step("each old claim prevents a restore"):
        namespace.kubectl("delete", "pvc", *(f"data-holdfast-{number}" for number in range(3)))
        namespace.kubectl("create", "-f", "-", input=json.dumps({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-holdfast-6"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}))
        assert "claims exist: data-holdfast-6." in first.install("restore.claim=holdfast-backups", check=False)
    with step("a restored backup has its keys and accepts the password of the chart"):
        second.install("tls.enabled=true", "restore.claim=holdfast-backups")
        second.wait_until_healthy()
        assert second.secret()["password"] != secret["password"]
        assert second.redis_cli("GET key") == "from-the-backup"
        assert second.redis_cli(LONG_LOCK.format("other")) == ""
        assert second.redis_cli("SET key newer") == "OK"
    with step("the node that has brought the backup loses its volume"):
        second.lose_volumes(f"{second.name}-0")
        second.wait_until_healthy()
        assert second.redis_cli("GET key") == "newer"
    with step("after the loss of all volumes, the pods wait for the operator"):
        second.lose_volumes(*second.pods())
        # Neither an upgrade nor the first revision may bootstrap or restore again.
        secret = second.secret()
        second.upgrade(wait=False)
        second.helm("rollback", "1")
        assert second.secret() == secret
        pod = f"{second.name}-0"
        second.check_that_job_waits()
        # Longer than the DNS cache delays a bootstrap.
        time.sleep(45)
        assert not second.ready()
        second.execute(pod, "holdfast", "members", "bootstrap")
        second.wait_until_healthy()
        assert second.redis_cli("DBSIZE") == "0"


def test_manifest(step, namespace):
    release = Release(namespace)
    with step("the last release, in its own manifest"):
        # With a line end, as `openssl rand -hex 32 > FILE` writes it.
        keys = [f"--from-literal={key}={secrets.token_hex(32)}\n" for key in ("password", "cluster-secret")]
        namespace.kubectl("create", "secret", "generic", "holdfast", *keys)
        old = releases.git("show", f"{releases.commit_of(releases.LAST)}:docs/deploy/kubernetes.yaml")
        namespace.kubectl("apply", "-f", "-", input=old.replace("holdfast:local", f"holdfast:{releases.LAST}"))
        kube.wait("three pods are ready", lambda: len(release.ready()) == 3)
        lock, clients = LongLock(release), Clients(namespace)
    with step("it upgrades with its data"), clients.undisturbed():
        namespace.kubectl("apply", "-f", DEPLOY / "kubernetes.yaml")
        release.wait_until_healthy()
        kube.wait("the cluster is recorded", lambda: "holdfast-cluster" in namespace.kubectl("get", "configmaps"))
        lock.check()
    with step("the chart takes over its volumes and its Secret"):
        clients.stop()
        namespace.kubectl("delete", "--ignore-not-found", "-f", DEPLOY / "kubernetes.yaml")
        release.install()
        release.wait_until_healthy()
        release.wait_for_new_service()
        lock.check()
    with step("a new cluster, with the example application"):
        release.helm("uninstall")
        namespace.kubectl("delete", "pvc", "--all")
        namespace.kubectl("delete", "configmap", "holdfast-cluster")
        namespace.kubectl("apply", "-f", DEPLOY / "kubernetes.yaml", "-f", DEPLOY / "kubernetes-application.yaml")
        release.wait_until_healthy()
        release.wait_for_new_service()
        kube.wait("the application counts", lambda: release.redis_cli("GET seconds").isdigit())
        [application] = namespace.get("pods", "--selector=app.kubernetes.io/name=application")["items"]
        assert application["status"]["containerStatuses"][0]["restartCount"] == 0
