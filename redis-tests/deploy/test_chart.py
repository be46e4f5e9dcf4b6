"""Checks the Helm chart without a Kubernetes, and generates the plain manifest from it."""

import os
import re
import shutil
import subprocess

import pytest
import yaml
from lib import BINARY, ROOT
from lib.image import output

DEPLOY = ROOT / "docs/deploy"
IMAGE = "image.repository=holdfast,image.tag=local"
HEADER = """\
# A cluster of three nodes, for any namespace. It needs your image and the Secret `holdfast`:
# see docs/operating/kubernetes.md.
#
# Generated from the chart with `UPDATE_MANIFEST=1 redis-tests/run deploy -k manifest`.
"""
# kubectl cannot change the image of a Job, so the finished one must be gone before the next update.
PLAIN = "existingSecret=holdfast,jobs.ttlSecondsAfterFinished=60"
SWITCHES = ("tls.enabled=true,networkPolicy.enabled=true,backup.enabled=true,restore.claim=old,allowSameMachine=true,"
            "replicas=5,networkPolicy.monitoring[0].namespaceSelector.matchLabels.a=b,imagePullSecrets[0].name=a,"
            "nodeSelector.a=b,tolerations[0].key=a,priorityClassName=a,podLabels.a=b,podAnnotations.a=b,"
            "jobs.podAnnotations.a=b,storage.className=a,backup.className=a,config.databases=20,"
            "commonLabels.team=a,jobs.podLabels.job=b,networkPolicy.egress.enabled=true,"
            "networkPolicy.egress.extra[0].ports[0].port=15012")
# Each wrong value, and what its error must mention.
WRONG = {"image.repository=": "image.repository", "replicas=4": "replicas", "replica=5": "replica",
         "resources.limits.memory=1GB": "memory", "resources.limits.memory=64Mi": "128Mi",
         "config.requirepass=a": "existingSecret", "config.cluster-bootstrap=yes": "cannot be set",
         "restore.file=a.rdb": "restore.claim", "tls.existingSecret=a": "tls.enabled",
         "monitoring.enabled=true,monitoring.disabledAlerts={LockHeld}": "no alert LockHeld"}


@pytest.fixture(autouse=True)
def helm_in_path(programs, monkeypatch):
    monkeypatch.setenv("PATH", str(programs["helm"].parent), prepend=os.pathsep)


def command(values, *flags):
    return ["helm", "template", "holdfast", DEPLOY / "chart", f"--set={IMAGE},{values}", *flags]


def objects(values):
    return list(yaml.safe_load_all(output(*command(values))))


def first(kind, values):
    return next(it for it in objects(values) if it["kind"] == kind)


def options(values):
    nodes = first("StatefulSet", values)
    return {it["name"]: it.get("value") for it in nodes["spec"]["template"]["spec"]["containers"][0]["env"]}


def test_helm_lint_accepts_the_chart():
    output("helm", "lint", "--strict", DEPLOY / "chart", f"--set={IMAGE},monitoring.enabled=true")


def test_manifest_is_generated_from_the_chart_and_has_no_secret():
    rendered = output(*command(PLAIN, "--no-hooks", "--namespace=any"))
    manifest = HEADER + re.sub(r'\n*# Source: .*|\n  namespace: "any"| +(?=\n)', "", rendered).rstrip() + "\n"
    if os.environ.get("UPDATE_MANIFEST"):
        (DEPLOY / "kubernetes.yaml").write_text(manifest)
    assert (DEPLOY / "kubernetes.yaml").read_text() == manifest, "run again with UPDATE_MANIFEST=1"
    assert "Secret" not in {it["kind"] for it in yaml.safe_load_all(manifest)}


def test_objects_match_the_schemas_of_kubernetes(client, programs):
    switches = client.folder("chart") / "all-switches.yaml"
    switches.write_text(output(*command(SWITCHES)))
    for path, oldest in [(DEPLOY / "kubernetes.yaml", "1.27"), (switches, "1.27"),
                         (DEPLOY / "kubernetes-application.yaml", "1.29")]:
        for version in (oldest, "1.37"):
            with client.check(f"{path.name} matches the schemas of Kubernetes {version}"):
                report = output(programs["kubernetes-validate"], "--strict", "-k", version, path)
                assert report.count(" passed for ") == path.read_text().count("\nkind: "), report


@pytest.mark.parametrize("values", WRONG)
def test_chart_refuses(values):
    done = subprocess.run(command(values), capture_output=True, text=True, check=False)
    assert done.returncode and WRONG[values] in done.stderr, done.stderr


def test_maxmemory_follows_the_memory_limit_and_the_volume_unless_it_is_set():
    for limit, expected in {"256Mi": "160mb", "1Gi": "513mb", "2Gi": "513mb", "8G": "513mb"}.items():
        assert options(f"resources.limits.memory={limit}")["HOLDFAST_MAXMEMORY"] == expected, limit
    for size, expected in {"500Mi": "16mb", "7Gi": "736mb", "1Ti": "736mb"}.items():
        assert options(f"storage.size={size}")["HOLDFAST_MAXMEMORY"] == expected, size
    assert options("config.maxmemory=300mb")["HOLDFAST_MAXMEMORY"] == "300mb"


def test_installed_release_keeps_its_maxmemory_if_the_memory_allows_it(tmp_path):
    """`lookup` needs a Kubernetes, so a copy of the chart finds the installed nodes in a file."""
    chart = shutil.copytree(DEPLOY / "chart", tmp_path / "chart")
    (chart / "installed.yaml").write_text(yaml.safe_dump(first("StatefulSet", "config.maxmemory=1792mb")))
    template, lookup = chart / "templates/nodes.yaml", 'lookup "apps/v1" "StatefulSet" .Release.Namespace $name'
    template.write_text(template.read_text().replace(lookup, '.Files.Get "installed.yaml" | fromYaml'))
    for limit, expected in {"4Gi": "1792mb", "1Gi": "736mb"}.items():
        rendered = output("helm", "template", "holdfast", chart, f"--set={IMAGE},resources.limits.memory={limit}")
        assert re.search(rf'HOLDFAST_MAXMEMORY\s+value: "{expected}"', rendered), limit


def test_declared_cache_turns_eviction_on():
    assert not {"HOLDFAST_CACHE_NAMES", "HOLDFAST_MAXMEMORY_POLICY"} & options("config.loglevel=notice").keys()
    declared = options("cacheNames=wp:* page:*")
    assert (declared["HOLDFAST_CACHE_NAMES"], declared["HOLDFAST_MAXMEMORY_POLICY"]) == ("wp:* page:*", "allkeys-lru")
    chosen = options("cacheNames=wp:*,config.maxmemory-policy=volatile-lru")
    assert chosen["HOLDFAST_MAXMEMORY_POLICY"] == "volatile-lru"


def test_options_keep_their_meaning_as_environment_variables():
    found = options("config.cluster-rejoin=false,config.maxclients=2000000,config.save=")
    for name, value in {"CLUSTER_REJOIN": "no", "MAXCLIENTS": "2000000", "SAVE": '""'}.items():
        assert found[f"HOLDFAST_{name}"] == value, name


@pytest.mark.parametrize("values", [PLAIN, "replicas=5", "cacheNames=wp:*,config.databases=20"])
def test_node_accepts_its_variables_beside_those_of_services(values, tmp_path):
    """A manifest of the user may lack `enableServiceLinks: false`."""
    (tmp_path / "secret").write_text("secret")
    environment = {"HOLDFAST_IMAGE_VOLUME": str(tmp_path)}
    for name, value in options(values).items():
        expanded = re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], value or "holdfast-0")
        environment[name] = str(tmp_path / "secret") if name.endswith("_FILE") else expanded
    for service, port_name, port in ("HOLDFAST", "REDIS", "6379"), ("HOLDFAST_METRICS", "HTTP", "9121"):
        link, url = f"{service}_PORT_{port}_TCP", f"tcp://127.0.0.1:{port}"
        environment |= {f"{service}_SERVICE_HOST": "127.0.0.1", f"{service}_SERVICE_PORT": port,
                        f"{service}_SERVICE_PORT_{port_name}": port, f"{service}_PORT": url, link: url,
                        f"{link}_PROTO": "tcp", f"{link}_PORT": port, f"{link}_ADDR": "127.0.0.1"}

    report = subprocess.check_output([BINARY, "--check-config"], cwd=tmp_path, env=environment, text=True)
    assert "HOLDFAST_CLUSTER_NODES" in report and "HOLDFAST_PORT" not in report, report


def test_objects_have_a_namespace_common_labels_and_memory_limits():
    for it in objects(f"{SWITCHES},monitoring.enabled=true"):
        assert it["metadata"]["namespace"] and it["metadata"]["labels"]["team"] == "a", it["metadata"]
        spec = it.get("spec", {})
        if pod := it if it["kind"] == "Pod" else spec.get("jobTemplate", {}).get("spec", spec).get("template"):
            labels = pod["metadata"]["labels"]
            assert labels["team"] == "a" and ("job" in labels) == (it["kind"] != "StatefulSet"), labels
            assert pod["spec"]["containers"][0]["resources"]["limits"]["memory"], it["metadata"]


def test_each_alert_can_be_turned_off():
    def rules(spec):
        return {rule["alert"]: rule for group in spec["groups"] for rule in group["rules"]}

    text = (DEPLOY / "chart/monitoring/prometheus-alerts.yml").read_text()
    shipped = rules(yaml.safe_load(text.replace('job="holdfast"', 'job="default/holdfast"')))
    for disabled in ([], ["LockHeldTooLong"], list(shipped)):
        values = "".join(f",monitoring.disabledAlerts[{nth}]={name}" for nth, name in enumerate(disabled))
        found = rules(first("PrometheusRule", f"monitoring.enabled=true{values}")["spec"])
        assert found == {name: rule for name, rule in shipped.items() if name not in disabled}


def test_memory_limit_of_a_job_is_never_below_its_request():
    limits = {"requests.cpu=1": "256Mi", "requests.memory=2Gi": "2Gi", "limits.memory=99Mi": "99Mi"}
    for value, expected in limits.items():
        [container] = first("Job", f"jobs.resources.{value}")["spec"]["template"]["spec"]["containers"]
        assert container["resources"]["limits"]["memory"] == expected, value


def test_names_can_be_chosen_and_long_ones_stay_different():
    values = ["nameOverride=locks", "fullnameOverride=locks", *(f"nameOverride={'a' * 50}{it}" for it in "bc")]
    names = [first("StatefulSet", it)["metadata"]["name"] for it in values]
    assert names[:2] == ["holdfast-locks", "locks"] and names[2] != names[3] and len(names[2]) == 40, names


def test_affinity_keeps_the_nodes_on_separate_machines():
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    nodes = first("StatefulSet", f"affinity.podAntiAffinity.{required}[0].topologyKey=rack")
    rules = nodes["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"][required]
    assert [it["topologyKey"] for it in rules] == ["rack", "kubernetes.io/hostname"], rules


def test_argo_cd_gets_the_same_objects_each_time_and_never_deletes_the_backups():
    for once, again in zip(objects(SWITCHES), objects(SWITCHES), strict=True):
        assert once == again or once["metadata"]["annotations"]["argocd.argoproj.io/hook"] == "Skip", once["kind"]
    annotations = first("PersistentVolumeClaim", SWITCHES)["metadata"]["annotations"]
    assert annotations["argocd.argoproj.io/sync-options"] == "Prune=false,Delete=false"
