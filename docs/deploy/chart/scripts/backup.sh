#!/bin/bash
set -e
cd /backups
holdfast backup "$NAME-$(date --utc +%Y%m%dT%H%M%SZ).rdb"
printf '%s\n' "$NAME"-????????T??????Z.rdb | head --lines "-$KEEP" | xargs --no-run-if-empty rm --verbose
