#!/usr/bin/env bash
# Follows docs/operating/production.md on five hosts with systemd, and checks the result. The title of a code block
# names its host. ways.sh gives this script namespaces of its own, so the hosts end with it.
#   production.sh PAGE DIRECTORY CGROUP     DIRECTORY has holdfast.deb and prometheus.deb
set -eEu -o pipefail
[ $$ = 1 ] || { echo "only redis-tests/install/ways.sh may start this script"; exit 2; }
trap 'echo "production.sh:$LINENO failed: $BASH_COMMAND"' ERR
here=$(cd "$(dirname "$0")" && pwd)
page=$1 packages=$2 cgroup=$3
# shellcheck source=checks.sh
. "$here/checks.sh"
# The last parts of the addresses.
nodes=(1 2 3) application=4 admin=5

# eventually COMMAND...: repeats the command until it succeeds, for up to two minutes.
eventually() {
    for _ in {1..240}; do "$@" >/dev/null 2>&1 && return; sleep 0.5; done
    "$@"
}

# on HOST SCRIPT: runs it as the reader.
on() {
    timeout 300 nsenter --all --target "$(cat "host-$1.pid")" setpriv --reuid reader --regid reader --init-groups \
        --reset-env bash -e -o pipefail -c "cd; $2" </dev/null
}

# start_host HOST
start_host() {
    mkdir "host-$1" "$cgroup/$1"
    (
        echo $BASHPID >"$cgroup/$1/cgroup.procs"
        exec unshare --mount --net --pid --ipc --uts --cgroup --fork \
            "$here/overlay.sh" "$packages" "$PWD/host-$1" /mnt/boot.sh "host-$1"
    ) >>transcript 2>&1 &
    eventually grep -q . "/proc/$!/task/$!/children"
    xargs <"/proc/$!/task/$!/children" >"host-$1.pid"
    eventually on "$1" 'sudo systemctl is-active multi-user.target'
    ip link add "host-$1" up master switch type veth peer eth0 netns "$(cat "host-$1.pid")"
    on "$1" "sudo ip address add 10.0.0.$1/24 dev eth0; sudo ip link set eth0 up"
}

# The hosts have no SSH server. This `scp` puts the files into a directory, from which `deliver` takes them.
# shellcheck disable=SC2016 # The admin host expands it.
scp='scp() { local to=/mnt/outbox/${*: -1}; mkdir -p "$to"; cp "${@:1:$#-1}" "$to"; }'
deliver() {
    local outbox host
    for outbox in "/proc/$(cat host-$admin.pid)/root/mnt/outbox"/*; do
        [ -e "$outbox" ] || continue
        host=${outbox##*.}
        cp -a "$outbox"/* "/proc/$(cat "host-${host%:}.pid")/root/mnt/reader"
        rm -r "$outbox"
    done
}

# follow MARK TEXT: does what the reader does with one code block.
follow() {
    local node
    case $1 in
    sh | 'sh title="On the admin host"') on $admin "$scp; $2"; deliver ;;
    'sh title="On each node"') for node in "${nodes[@]}"; do on "$node" "$2"; done ;;
    'sh title="On the first node"') on 1 "$2" ;;
    'sh title="On the application host"') on $application "$2" ;;
    'yaml title="/etc/prometheus/prometheus.yml"')
        # The missing dependencies are files of its web pages.
        on $admin 'sudo dpkg --force-depends --install /mnt/prometheus.deb'
        on $admin "sudo tee /etc/prometheus/prometheus.yml <<<${2@Q}"
        ;;
    *) echo "no host for the block $1" && false ;;
    esac
}

# prometheus PATH PATTERN: how often the answer has the pattern.
prometheus() { on $admin "curl --silent --fail localhost:9090/api/v1/$1" | grep -o "$2" | wc -l; }
scrapes_all_hosts() { expect "targets that are up" 4 "$(prometheus targets '"health":"up"')"; }

# exit_code HOST SCRIPT
exit_code() { on "$1" "{ $2; } >/dev/null 2>&1 || echo \$?"; }

show_logs() {
    tail -n 30 transcript
    for host in 1 $application; do on "$host" "sudo journalctl --lines 20 --unit 'holdfast*' || true"; done
}

# Not to the transcript, if the script ends while a block runs.
exec 3>&1
trap '[ $? = 0 ] || show_logs >&3 2>&1' EXIT
ip link add switch up type bridge
for host in "${nodes[@]}" $application $admin; do start_host "$host"; done
# A new volume belongs to root, and is not empty.
for host in "${nodes[@]}"; do on "$host" 'sudo mkdir -p /var/lib/holdfast/lost+found'; done
on $admin 'cp /mnt/holdfast.deb .'

mark=''
while IFS= read -r line; do
    case $line in
    '```') follow "$mark" "$text" >>transcript 2>&1 ;;
    '```'*) mark=${line#'```'} text='' ;;
    *) text+=$line$'\n' ;;
    esac
done <"$page"

grep -qx 'it works' transcript
grep -qx 'exit code 75' transcript
expect "restarts of the leader" 1 "$(on 1 'sudo systemctl show --value --property NRestarts holdfast')"
on $admin 'sudo grep -rq --include day-?.rdb ^REDIS /var/backups/holdfast'
eventually scrapes_all_hosts
[ "$(prometheus rules '"name":"HoldfastNoLeader"')" = 1 ]

orders='--url redis://orders@127.0.0.1 --password-file orders'
oncall='--url rediss://oncall@10.0.0.1 --password-file users/oncall'
expect "a lock for the engineer on call" 77 "$(exit_code $admin ". ./admin.env; holdfast lock $oncall -n a -- true")"
expect "a backup by the application" 77 "$(exit_code $application "holdfast backup $orders copy.rdb")"
expect "no password" 77 "$(exit_code $application 'holdfast lock -n orders:42 -- true')"
expect "no TLS" 69 "$(exit_code $admin '. ./admin.env; holdfast status --url redis://10.0.0.1')"
[[ $(on $admin 'curl --silent --include --cacert ca.crt https://10.0.0.1:9121/locks') == 'HTTP/1.1 401'* ]]

# The rolling restart of cluster.md, and a restart of the agent.
for host in "${nodes[@]}"; do on "$host" 'sudo systemctl restart holdfast'; done
on $application "sudo systemctl restart holdfast-agent; holdfast lock $orders --wait 10 orders:test -- true"
