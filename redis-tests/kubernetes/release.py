"""One installation of holdfast, and what an operator does with it."""

import base64
import json
import secrets

from kubernetes import kube
from lib import ROOT

DEPLOY = ROOT / "docs/deploy"
CHART = DEPLOY / "chart"
BASE_VALUES = ["image.repository=holdfast", "image.tag=local", "resources.requests.cpu=100m"]


class Namespace:
    """A new namespace that enforces the Pod Security level `restricted`."""

    def __init__(self, title):
        self.name = f"{title}-{secrets.token_hex(2)}"
        kube.add_volumes(12)
        kube.run("kubectl", "create", "namespace", self.name)
        self.kubectl("label", "namespace", self.name, "pod-security.kubernetes.io/enforce=restricted", "test=yes")

    def kubectl(self, *words, **options):
        return kube.run("kubectl", "--namespace", self.name, *words, **options)

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "--output=json"))

    def describe(self):
        """For the report of a failure."""
        text = self.kubectl("get", "pods,jobs,pvc", "--output=wide", check=False)
        text += self.kubectl("get", "events", "--field-selector=type=Warning", check=False)[-2000:]
        for pod in self.kubectl("get", "pods", "--output=name").split():
            text += f"--- {pod}\n" + self.kubectl("logs", pod, "--all-containers", "--tail=12", check=False)
        return text


def remove_namespaces():
    for name in kube.run("kubectl", "get", "namespaces", "--selector=test", "--output=name").split():
        kubectl = ["kubectl", "--namespace", name.removeprefix("namespace/"), "delete"]
        kube.run(*kubectl, "statefulset,deployment,cronjob,job", "--all", "--cascade=orphan")
        kube.run(*kubectl, "pods", "--all", "--grace-period=1", "--wait=false")
        kube.run("kubectl", "delete", name, "--wait=false", check=False)


class Release:
    def __init__(self, namespace, name="holdfast", chart=CHART):
        self.namespace, self.name, self.chart, self.kubectl = namespace, name, chart, namespace.kubectl

    def helm(self, command, *words, **options):
        return kube.run("helm", "--namespace", self.namespace.name, command, self.name, *words, **options)

    def install(self, *values, **options):
        return self.change("install", *BASE_VALUES, *values, **options)

    def upgrade(self, *values, **options):
        return self.change("upgrade", *values, flags=["--reset-then-reuse-values"], **options)

    def change(self, command, *values, flags=(), wait=True, **options):
        waiting = ["--wait", "--wait-for-jobs", "--timeout=10m"] if wait else []
        return self.helm(command, self.chart, *flags, *waiting, *(f"--set={it}" for it in values), **options)

    def secret(self):
        data = self.namespace.get("secret", self.name)["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def change_secret(self, changes):
        data = {key: value and base64.b64encode(value.encode()).decode() for key, value in changes.items()}
        self.kubectl("patch", "secret", self.name, "--type=merge", "--patch", json.dumps({"data": data}))

    def pods(self):
        pods = self.namespace.get("pods", f"--selector=app.kubernetes.io/name={self.name}")["items"]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def ready(self):
        return [name for name, pod in self.pods().items() if "deletionTimestamp" not in pod["metadata"]
                and any((it["type"], it["status"]) == ("Ready", "True") for it in pod["status"].get("conditions", []))]

    def machines(self):
        return {name: pod["spec"].get("nodeName") for name, pod in self.pods().items()}

    def claims(self):
        return {it["metadata"]["name"]: it["spec"].get("volumeName") for it in self.namespace.get("pvc")["items"]}

    def execute(self, pod, *command, **options):
        return self.kubectl("exec", pod, "--container=holdfast", "--", *command, **options)

    def redis_cli(self, arguments, password=None, **options):
        """Sends a command through the Service, from the pod of a node."""
        password = password or "$(cat $HOLDFAST_REQUIREPASS_FILE)"
        tls = "${SSL_CERT_FILE:+--tls --cacert $SSL_CERT_FILE}"
        script = f"REDISCLI_AUTH={password} redis-cli -h {self.name} {tls} {arguments} 2>&1"
        return self.execute(self.ready()[0], "sh", "-c", script, **options).strip()

    def members(self):
        """{pod: role}"""
        nodes = json.loads(self.execute(self.ready()[0], "holdfast", "status", "--json"))["nodes"]
        # While DNS lags, a node is listed by its IP address.
        names = {f"{pod['status'].get('podIP')}:6379": name for name, pod in self.pods().items()}
        return {names.get(node["address"], node["address"].partition(".")[0]): node["role"] for node in nodes}

    def leader(self):
        return next(pod for pod, role in self.members().items() if role == "leader")

    def wait_until_healthy(self, count=3, is_spread=True):
        """All pods are up to date and ready, each has a machine of its own, and they are exactly the voters."""
        names = [f"{self.name}-{number}" for number in range(count)]

        def is_rolled_out():
            it = self.namespace.get("statefulset", self.name)
            return (it["status"].get("observedGeneration") == it["metadata"]["generation"]
                    and it["status"].get("updatedReplicas") == it["status"]["replicas"] == count)

        kube.wait(f"{count} pods are ready", lambda: is_rolled_out() and self.ready() == names)
        healthy = f"healthy: {count} of {count} "
        kube.wait(healthy, lambda: self.execute(names[0], "holdfast", "status", check=False).startswith(healthy))
        members = self.members()
        assert sorted(members) == names and "learner" not in members.values(), members
        assert not is_spread or len(set(self.machines().values())) == count, self.machines()

    def wait_for_new_service(self):
        """A Service that is created again has a new address, while DNS may still cache the old one."""
        kube.wait("the Service answers", lambda: self.redis_cli("PING", check=False) == "PONG")

    def wait_for_log(self, source, text):
        kube.wait(f"{source} logs '{text}'", lambda: text in self.kubectl("logs", source, check=False))

    def job_log(self, name):
        uid = self.namespace.get("job", name)["metadata"]["uid"]
        return self.kubectl("logs", f"--selector=batch.kubernetes.io/controller-uid={uid}", "--tail=-1")

    def job_succeeds(self, name):
        def outcome():
            conditions = self.namespace.get("job", name)["status"].get("conditions", [])
            return {it["type"] for it in conditions} & {"Complete", "Failed"}

        return kube.wait(f"{name} ends", outcome) == {"Complete"}

    def check_that_job_waits(self):
        """The Job knows of the earlier bootstrap, and the empty nodes wait for the operator."""
        self.wait_for_log("--selector=app.kubernetes.io/component=set-members", "bootstrapped earlier")
        for number in range(3):
            self.wait_for_log(f"{self.name}-{number}", "members bootstrap")
        assert not self.ready()

    def restart(self):
        self.kubectl("rollout", "restart", f"statefulset/{self.name}")
        self.wait_until_healthy()

    def lose_volumes(self, *pods):
        """The pods return with new, empty volumes."""
        before = self.claims()
        self.kubectl("delete", "pvc", *(f"data-{pod}" for pod in pods), "--wait=false")
        self.kubectl("delete", "pod", *pods, "--grace-period=1")
        kube.wait("there are new volumes",
                  lambda: all(self.claims().get(f"data-{pod}") not in (None, before[f"data-{pod}"]) for pod in pods))
