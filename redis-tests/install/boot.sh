#!/usr/bin/env bash
# Turns the copy that overlay.sh has made into a host with systemd and the user `reader`, who may use sudo.
#   boot.sh NAME
set -eu
[ $$ = 1 ] || { echo "only redis-tests/install/ways.sh may start this script"; exit 2; }
hostname "$1"
echo "$1" >/etc/hostname
echo "127.0.0.1 localhost $1" >/etc/hosts
useradd --create-home --home-dir /mnt/reader reader
echo 'reader ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/reader
# No service of this machine may start. Container images also tell dpkg to skip manuals and to start no service.
rm -rf {/etc,/lib}/systemd/{system/*.wants,system/*.requires,system-generators}
rm -f /etc/dpkg/dpkg.cfg.d/* /usr/sbin/policy-rc.d
systemctl --quiet --root / add-wants sysinit.target systemd-journald.service
# Without the lists of other packages, apt starts much faster.
mount -t tmpfs tmpfs /var/lib/apt/lists
mount -t cgroup2 cgroup2 /sys/fs/cgroup
exec env -i container=other setpriv --bounding-set -sys_boot,-sys_module,-sys_time,-sys_rawio \
    /lib/systemd/systemd --unit multi-user.target
