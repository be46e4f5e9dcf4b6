"""What Argo CD and Velero do to a namespace, according to their manuals. Neither program runs here."""

import json
import re

from kubernetes import kube
from kubernetes.containment import RUN
from kubernetes.release import BASE_VALUES, Namespace
from lib.image import output


def annotation(it, name):
    return it["metadata"].get("annotations", {}).get(name, "")


def render(release, *values):
    """The objects that Argo CD gets from the chart."""
    text = release.helm("template", release.chart, *(f"--set={it}" for it in [*BASE_VALUES, *values]))
    stream = release.kubectl("create", "--dry-run=client", "--validate=false", "-o", "json", "-f", "-", input=text)
    objects = map(json.loads, re.findall(r"(?ms)^{.*?^}", stream))
    return [it for it in objects if annotation(it, "argocd.argoproj.io/hook") != "Skip"]


def sync(release, objects):
    """One sync of Argo CD, without pruning. Returns whether the hooks have succeeded, and their log."""
    def replace(it):
        release.kubectl("replace", "--force", "-f", "-", input=json.dumps(it))

    log = ""
    for hook in (it for it in objects if re.search("pre-(install|upgrade)", annotation(it, "helm.sh/hook"))):
        assert hook["kind"] == "Job", f"each sync would replace {hook['metadata']}"
        replace(hook)
        name = hook["metadata"]["name"]
        has_succeeded = release.job_succeeds(name)
        log += release.job_log(name)
        if not has_succeeded:
            return False, log
        release.kubectl("delete", "job", name)
    objects = [it for it in objects if not annotation(it, "helm.sh/hook")]
    replaced = [it for it in objects if annotation(it, "argocd.argoproj.io/sync-options") == "Force=true,Replace=true"]
    release.kubectl("apply", "-f", "-", input=kube.as_list(*(it for it in objects if it not in replaced)))
    for it in replaced:
        replace(it)
    return True, log


def copy_namespace(original):
    """Restores the objects and snapshots of the volumes into a new namespace, as Velero does."""
    copy = Namespace("copy")
    objects = original.get("secret,configmap,service,pvc,statefulset", "--selector=app.kubernetes.io/name")["items"]
    for it in objects:
        name = it["metadata"]["name"]
        it.update(metadata={"name": name, "labels": it["metadata"]["labels"]})
        it.pop("status", None)
        if it["kind"] == "Service" and it["spec"]["clusterIP"] != "None":
            del it["spec"]["clusterIP"], it["spec"]["clusterIPs"]
        if it["kind"] == "PersistentVolumeClaim":
            [volume] = kube.add_volumes(1, claimRef={"namespace": copy.name, "name": name})
            output("cp", "--archive", f"{RUN}/shared/{it['spec']['volumeName']}/.", RUN / "shared" / volume)
            it["spec"]["volumeName"] = volume
    copy.kubectl("create", "-f", "-", input=kube.as_list(*objects))
    return copy
