#!/usr/bin/env bash
# Runs service.sh in a copy of this machine whose changes stay in memory. `run` gives it namespaces of its own.
#   overlay.sh WAY DIRECTORY EMPTY-DIRECTORY     DIRECTORY becomes /mnt
set -eu
[ $$ = 1 ] || { echo "only redis-tests/install/run may start this script"; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
mount -t tmpfs tmpfs "$3"
cd "$3"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
mount -t proc proc root/proc
mount --rbind /dev root/dev
# Without /run/systemd, the scripts of the package call no service manager.
for directory in run tmp mnt; do mount -t tmpfs tmpfs root/$directory; done
cp -r "$2"/. "$here"/{checks,service}.sh root/mnt
ip link set lo up
exec chroot root /mnt/service.sh "$1"
