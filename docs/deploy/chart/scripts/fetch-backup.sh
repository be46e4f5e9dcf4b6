#!/bin/bash
# Only the first node of a new cluster takes the backup. A node that loses its volume later gets the current data.
[[ -z $BOOTSTRAPPED && $POD == *-0 && ! -e /data/nodes.conf ]] || exit 0
until holdfast backup /data/dump.rdb; do sleep 2; done
