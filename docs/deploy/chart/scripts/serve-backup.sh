#!/bin/bash
# The first node downloads the backup from a temporary single server, so no node needs the volume with the backups.
# That server omits the stored users and settings, which would override the password and the values of the chart.
set -e
[ -z "$BOOTSTRAPPED" ] || { echo "The cluster exists since $BOOTSTRAPPED, so nothing is restored."; exit; }
cd /backups
file=${FILE:-$(printf '%s\n' *-????????T??????Z.rdb | sed -E 's/.*-(.*)/\1 &/' | sort | tail -n 1 | cut -d ' ' -f 2-)}
[ -f "$file" ] || { echo "There is no backup $file. The volume has:"; ls; exit 1; }
echo "Restoring $file"
ln --symbolic --force "/backups/$file" /data/dump.rdb
holdfast --appendonly no --save '' &
until holdfast status >/dev/null 2>&1; do
    kill -0 $!
    sleep 2
done
echo "The cluster runs."
