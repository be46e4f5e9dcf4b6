"""A real Kubernetes on one Linux host: API server, controllers, scheduler, etcd and CoreDNS, and on each machine the
kubelet, kube-proxy, containerd, runc and CNI.

A machine has its own root, /dev and cgroup namespace. There /sys and /proc/sys are read-only, except for the sysctls of
its network, and plain files cover the sysctls that the kubelet would set. Volumes are directories that each machine can
mount, like network disks, but without a size or an exclusive attachment. The network enforces no NetworkPolicy.
"""

import json
import os
import secrets
import signal
import subprocess

from kubernetes.containment import ENVIRONMENT, RUN, boot, cgroups, first_process, inside, on_hub, spawn, start_hub
from kubernetes.packages import DEBIAN, PROGRAMS, write_images
from lib.image import output
from lib.waiting import wait_until

HUB = "10.200.0.254"
# The machines for the nodes are in three zones. The spare ones run only when a test asks for them.
MACHINES, FOR_CLIENTS, SPARE = (1, 2, 3), 4, (5, 6)
SYSCTLS = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1,
           "kernel/keys/root_maxkeys": 1000000, "kernel/keys/root_maxbytes": 25000000}
# The longest wait for Kubernetes.
LIMIT_S = 420
# DNS caches positive and negative answers for this time, as in many clusters.
DNS_CACHE_S = 30


def wait(what, condition):
    return wait_until(what, condition, LIMIT_S, pause_s=2)


def run(*command, check=True, **options):
    """Runs kubectl or helm. Without `check`, the result includes the errors."""
    command = [*inside("hub", "-n"), *map(str, command)]
    if check:
        return output(*command, env=ENVIRONMENT, **options)
    return subprocess.run(command, env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          check=False, **options).stdout


def as_list(*objects):
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})


def start_control_plane():
    on_hub(f"""mount -t tmpfs tmpfs /run; ip link set lo up; sysctl -qw net.ipv4.ip_forward=1
        ip link add lan address 02:00:00:00:00:fe type bridge; ip address add {HUB}/24 dev lan; ip link set lan up""")
    token = secrets.token_hex(16)
    (RUN / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    output("openssl", "genrsa", "-out", RUN / "accounts.key", 2048)
    (RUN / "kubeconfig").touch(0o600)
    (RUN / "kubeconfig").write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": f"https://{HUB}:6443", "insecure-skip-tls-verify": True}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))

    def start(program, *arguments):
        spawn(program, "hub", *inside("hub", "-n", "-m", "-p"), program, *arguments)

    start("etcd", "--data-dir=/run/etcd")
    start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={HUB}",
          f"--cert-dir={RUN}/certificates", f"--token-auth-file={RUN}/tokens.csv", "--authorization-mode=RBAC",
          "--service-cluster-ip-range=10.96.0.0/16", f"--service-account-key-file={RUN}/accounts.key",
          f"--service-account-signing-key-file={RUN}/accounts.key", "--kubelet-preferred-address-types=InternalIP",
          "--service-account-issuer=https://kubernetes.default.svc")
    wait("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz", check=False) == "ok")
    common = [f"--kubeconfig={RUN}/kubeconfig", "--leader-elect=false", "--secure-port=0"]
    start("kube-controller-manager", *common, f"--service-account-private-key-file={RUN}/accounts.key",
          f"--root-ca-file={RUN}/certificates/apiserver.crt")
    start("kube-scheduler", *common)
    (RUN / "Corefile").write_text(f""".:53 {{
        kubernetes cluster.local in-addr.arpa ip6.arpa {{
            kubeconfig {RUN}/kubeconfig test
            ttl {DNS_CACHE_S}
        }}
        file {RUN}/root.zone .
        cache {DNS_CACHE_S}
    }}""")
    (RUN / "root.zone").write_text(". 30 IN SOA ns. admin. 1 30 30 30 30\n")
    start("coredns", "-conf", RUN / "Corefile")


def make_machine(number):
    home = RUN / f"node-{number}"
    for name in ("upper", "work", "root", "containerd", "kubelet"):
        (home / name).mkdir(parents=True)
    addresses = {"type": "host-local", "subnet": f"10.244.{number}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
    files = {
        "etc/resolv.conf": "", "etc/machine-id": secrets.token_hex(16), "kubeconfig": (RUN / "kubeconfig").read_text(),
        "etc/hosts": f"127.0.0.1 localhost\n10.200.0.{number} node-{number}\n",
        "etc/containerd/config.toml": """version = 2
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "docker.io/library/pause:local"
            restrict_oom_score_adj = true
            disable_apparmor = true
            cni = { bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d" }""",
        "etc/cni/net.d/10-pods.conflist": json.dumps(
            {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}),
        "kubelet.json": json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "failSwapOn": False,
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"}, "clusterDNS": [HUB], "clusterDomain": "cluster.local",
            "protectKernelDefaults": True, "oomScoreAdj": 0, "evictionHard": {"memory.available": "1Mi"},
            "imageGCHighThresholdPercent": 100, "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "registerWithTaints": [{"key": "clients", "effect": "NoSchedule"}] if number == FOR_CLIENTS else []}),
        **{f"sysctls/{name}": f"{value}\n" for name, value in SYSCTLS.items()}}
    for name, text in files.items():
        (home / "upper" / name).parent.mkdir(parents=True, exist_ok=True)
        (home / "upper" / name).write_text(text)
    on_hub(f"ip route add 10.244.{number}.0/24 via 10.200.0.{number}")


def power_on(number):
    name, home = f"node-{number}", RUN / f"node-{number}"
    if not home.exists():
        make_machine(number)
    # Packets for a pod that is gone get no answer, as with Calico.
    on_hub(f"""ip netns add {name}; ip link add {name} type veth peer eth0 netns {name}
        ip link set {name} master lan up
        ip netns exec {name} sh -ec 'ip link set lo up; ip link set eth0 address 02:00:00:00:00:0{number} up
            ip address add 10.200.0.{number}/24 dev eth0; ip route add default via {HUB}
            ip route add blackhole 10.244.{number}.0/24; sysctl -qw net.ipv4.ip_forward=1'""")
    label = "clients=yes" if number == FOR_CLIENTS else f"topology.kubernetes.io/zone=zone-{number % 3}"
    mounts = ""
    for controllers in cgroups():
        folder = f"sys/fs/cgroup/{controllers.removeprefix('name=')}"
        mounts += f"mkdir {folder}; mount -t cgroup -o {'none,' * ('=' in controllers)}{controllers} cgroup {folder}\n"
    script = f"""hostname {name}
        mount -t overlay overlay -o lowerdir={DEBIAN},upperdir={home}/upper,workdir={home}/work {home}/root
        cd {home}/root; mkdir -p var/lib/containerd var/lib/kubelet shared programs old
        mount --bind {home}/containerd var/lib/containerd; mount --bind {home}/kubelet var/lib/kubelet
        mount --bind {RUN}/shared shared; mount --bind -o ro {PROGRAMS}/bin programs
        mount -t tmpfs tmpfs run; mount -t tmpfs -o mode=755 tmpfs dev
        cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev; ln -s null dev/kmsg
        mkdir dev/pts dev/shm; mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts; ln -s pts/ptmx dev/ptmx
        mount -t proc proc proc; mount --bind proc/sys proc/sys; mount --bind proc/sys/net proc/sys/net
        mount -o remount,bind,ro proc/sys
        for file in {" ".join(SYSCTLS)}; do mount --bind sysctls/$file proc/sys/$file; done
        mount -t sysfs -o ro sysfs sys; mount -t tmpfs tmpfs sys/fs/cgroup
        {mounts}
        pivot_root . old; cd /; umount -l old; mount --make-rshared /
        containerd &
        until ctr version > /dev/null 2>&1; do sleep 0.2; done
        [ -e /has-images ] || {{ ctr -n k8s.io images import /shared/images.tar; touch /has-images; }}
        /programs/kubelet --config=/kubelet.json --kubeconfig=/kubeconfig --node-ip=10.200.0.{number} \
            --node-labels={label} &
        /programs/kube-proxy --kubeconfig=/kubeconfig --cluster-cidr=10.244.0.0/16 --oom-score-adj=0 \
            --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 &
        while :; do sleep 3600 & wait; done"""
    boot(name, *inside("hub", "-n", "-m", "-p"), "nsenter", f"--net=/run/netns/{name}",
         "unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "bash", "-ec", script)


def start_machines(*numbers):
    for number in numbers:
        power_on(number)
    names = [f"node-{number}" for number in numbers]
    wait(f"{names} are ready",
         lambda: run("kubectl", "get", "nodes", *names, check=False).count(" Ready ") == len(names))


def power_off(number):
    """Ends a machine at once. Its connections get no reset. What it has written stays, also without an fsync."""
    name = f"node-{number}"
    on_hub(f"ip link set {name} nomaster")
    os.kill(first_process(name), signal.SIGKILL)
    wait(f"{name} has ended", lambda: not first_process(name))
    on_hub(f"ip link delete {name}; ip netns delete {name}")


def remove_spare_machines():
    for number in SPARE:
        if first_process(f"node-{number}"):
            power_off(number)
            run("kubectl", "delete", "node", f"node-{number}")


def add_volumes(count, **spec):
    """Returns their names."""
    volumes = []
    anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}
    for _ in range(count):
        name = "volume-" + secrets.token_hex(4)
        (RUN / "shared" / name / "lost+found").mkdir(parents=True, mode=0o700)
        volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": {
            "capacity": {"storage": "5Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "standard",
            "local": {"path": f"/shared/{name}"}, "nodeAffinity": {"required": anywhere}, **spec}})
    run("kubectl", "create", "-f", "-", input=as_list(*volumes))
    return [it["metadata"]["name"] for it in volumes]


def start(servers):
    """`servers` is {tag of an image: binary}."""
    start_hub()
    (RUN / "shared").mkdir()
    write_images(RUN / "shared/images.tar", servers)
    start_control_plane()
    start_machines(*MACHINES, FOR_CLIENTS)
    run("kubectl", "create", "-f", "-", input=json.dumps({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
        "metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "volumeBindingMode": "WaitForFirstConsumer"}))
