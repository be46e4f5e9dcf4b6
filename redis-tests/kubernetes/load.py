"""Runs application.py in the pod of docs/deploy/kubernetes-application.yaml."""

import json
import time
from contextlib import contextmanager
from pathlib import Path

from kubernetes import kube
from kubernetes.release import DEPLOY


class Clients:
    def __init__(self, namespace, name="clients"):
        self.kubectl, self.name = namespace.kubectl, name
        example = self.kubectl("create", "--dry-run=client", "-o", "json", "-f", DEPLOY / "kubernetes-application.yaml")
        pod = json.loads(example)["spec"]["template"]["spec"]
        program = Path(__file__).with_name("application.py").read_text()
        pod["containers"][0].update(image="client:local", command=["python3", "-c", program])
        pod.update(nodeSelector={"clients": "yes"}, tolerations=[{"key": "clients"}], restartPolicy="Never")
        self.kubectl("create", "-f", "-", input=json.dumps(
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": pod}))
        self.wait_for_progress()

    def events(self, since):
        lines = self.kubectl("logs", self.name, "--container=application", check=False).splitlines()
        return [event for event in (json.loads(line) for line in lines if line[:1] == "{") if event["at"] >= since]

    def wait_for_progress(self):
        start = time.time()

        def has_progressed():
            events = self.events(start)
            counts = [event["cycles"] for event in events if "cycles" in event]
            return len(counts) < len(events) or counts and all(counts[-1][it] > counts[0][it] for it in counts[0])

        kube.wait("each client has taken a lock or failed", has_progressed)

    @contextmanager
    def undisturbed(self):
        """Meanwhile no client may get an error or lose a lock."""
        start = time.time()
        yield
        self.wait_for_progress()
        events = self.events(start)
        errors = {(event["client"], event["error"]) for event in events if "error" in event}
        assert not errors, errors
        print(f"    {sum(events[-1]['cycles'].values()) - sum(events[0]['cycles'].values())} cycles", flush=True)

    def stop(self):
        self.kubectl("delete", "pod", self.name, "--grace-period=1")
