#!/usr/bin/env bash
# Installs the service from /mnt, and runs it with the limits and rights of its unit. overlay.sh starts this script.
#   service.sh tarball|deb
set -eEu -o pipefail
[ $$ = 1 ] || { echo "only redis-tests/install/ways.sh may start this script"; exit 2; }
trap 'echo "service.sh:$LINENO failed: $BASH_COMMAND"' ERR
cd /mnt
# shellcheck source=checks.sh
. ./checks.sh
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
config=/etc/holdfast/holdfast.conf

setting() { sed -n "s/^$1=//p" "$unit"; }

# as_service OPTION...: what systemd does for the unit, except its filters of system calls.
as_service() {
    local user state logs files
    user=$(setting User) state=/var/lib/$(setting StateDirectory) logs=/var/log/$(setting LogsDirectory)
    install -d -m 750 -o "$user" -g "$(setting Group)" "$state" "$logs"
    umask "$(setting UMask)"
    # Without CAP_SYS_RESOURCE, root cannot raise the hard limit.
    files=$(setting LimitNOFILE)
    ulimit -n "$files" 2>/dev/null || echo "SKIPPED: LimitNOFILE=$files, because this machine allows $(ulimit -Hn)"
    # shellcheck disable=SC2016,SC2046 # The inner shell expands the variables. ExecStart has several words.
    exec unshare --mount --propagation unchanged sh -ec \
        'for path in $0; do mount --bind $path $path; done; mount -o remount,bind,ro /; exec "$@"' \
        "$state $logs $(setting ReadWritePaths)" setpriv --reuid "$user" --regid "$(setting Group)" --clear-groups \
        --no-new-privs --bounding-set -all $(setting ExecStart) "$@"
}

use_service() {
    expect "systemd-analyze verify" "" "$(systemd-analyze verify "$unit" 2>&1)"
    start as_service
    use holdfast
    expect "CONFIG SET" OK "$(redis-cli CONFIG SET timeout 300)"
    expect "CONFIG REWRITE" OK "$(redis-cli CONFIG REWRITE)"
    grep -qx 'timeout 300' $config
    expect "rights of the config" "holdfast 750 holdfast 640" "$(stat -c '%U %a' /etc/holdfast $config | xargs)"
    stop
}

# expect_kept OPTION...: the service still has the lock and the setting.
expect_kept() {
    start as_service "$@"
    expect_held
    expect "timeout" "timeout 300" "$(redis-cli CONFIG GET timeout | xargs)"
    grep SKIPPED server.log || expect "maxclients" "maxclients 10000" "$(redis-cli CONFIG GET maxclients | xargs)"
    stop
}

tarball() {
    unit=/etc/systemd/system/holdfast.service
    # The commands of the manual.
    sed -n '/^## From the tarball/,/^## From the source/s/^sudo //p' docs/operating/install.md | grep -v ^systemctl | sh -e
    use_service
    # A node needs more files than a single server.
    expect_kept --cluster-nodes 127.0.0.1
}

# Makes newer.deb: a higher version, in which the sample config has changed.
make_newer() {
    dpkg-deb --raw-extract holdfast.deb newer
    sed -i 's/^Version: .*/&+1/' newer/DEBIAN/control
    echo '# A new comment.' >>newer$config
    dpkg-deb -Znone --build newer newer.deb
}

deb() {
    dpkg --install holdfast.deb >/dev/null
    unit=$(dpkg --listfiles holdfast | grep '/system/holdfast.service$')
    [[ $(dpkg-query --show --showformat '${Depends}' holdfast) == *libc6* ]]
    expect "state of the unit" disabled "$(systemctl --root / is-enabled holdfast || true)"
    expect "units of the agent" "" "$(systemd-analyze verify holdfast-agent.service holdfast-agent.socket 2>&1)"
    use_service

    make_newer >/dev/null
    dpkg --force-confold --install newer.deb >/dev/null 2>&1
    expect_kept

    dpkg --remove holdfast >/dev/null
    [[ ! -e /usr/bin/holdfast && ! -e $unit ]]
    dpkg --install newer.deb >/dev/null
    expect_kept

    dpkg --purge holdfast >/dev/null
    [[ ! -e /usr/bin/holdfast && ! -e /etc/holdfast ]]
    dpkg --install holdfast.deb >/dev/null
    start as_service
    expect_held
    expect "timeout after a purge" "timeout 0" "$(redis-cli CONFIG GET timeout | xargs)"
    stop
}

"$1"
