#!/bin/bash
set -e
pods=$(tr , '\n' <<<"$MEMBERS" | wc --lines)
status=$(holdfast status) || true
echo "$status"
[[ $status == "healthy: $pods of $pods "* ]] || { echo "The release needs $pods healthy members."; exit 1; }
holdfast lock --url "$SERVICE_URL" -w 10 "helm-test:$HOSTNAME" -- echo "A lock was granted."
