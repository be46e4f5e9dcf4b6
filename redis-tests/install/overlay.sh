#!/usr/bin/env bash
# Runs a command as the first process of a copy of this machine, whose changes stay in memory. The caller gives it
# namespaces of its own.
#   overlay.sh DIRECTORY EMPTY-DIRECTORY COMMAND...     DIRECTORY becomes /mnt
set -eu
[ $$ = 1 ] || { echo "only redis-tests/install/ways.sh may start this script"; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
mount -t tmpfs tmpfs "$2"
cd "$2"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
mount -t proc proc root/proc
mount --bind -o ro root/proc/sys root/proc/sys
mount -t sysfs -o ro sysfs root/sys
# Without /run/systemd, the scripts of the package call no service manager.
for directory in dev run tmp mnt; do mount -t tmpfs tmpfs root/$directory; done
chmod 755 root/{dev,run}
cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} root/dev
mkdir root/dev/{pts,shm}
mount -t devpts -o newinstance,ptmxmode=666 devpts root/dev/pts
ln -s pts/ptmx root/dev/ptmx
cp -r "$1"/. "$here"/*.sh root/mnt
ip link set lo up
cd root
pivot_root . media
umount --lazy /media
exec "${@:3}"
