#!/bin/bash
status() { holdfast status >/dev/null 2>&1; echo $?; }
is_ready() { curl -fsm 2 "http://$1:9121/readyz" || curl -fskm 2 "https://$1:9121/readyz"; } >/dev/null

view=$(holdfast status --json)
code=$?
if [[ $code == 69 || ($code == 2 && $view != *'"role"'*) ]]; then
    echo "No member answers, so the members can change only when the cluster runs."
    exit
fi
# While DNS has the old address of a restarted pod, its name may match no member.
until holdfast members set "$MEMBERS" --remove-only --timeout 2m; do
    ((SECONDS < 60)) || exit 1
    sleep 5
done

# Kubernetes restarts the last pod first, also while another one is down. If the last pod is the one that is down, or if
# there is no leader, the update can do no harm, and may be the repair.
SECONDS=0
while (($(status) == 1)) && is_ready "${MEMBERS##*,}"; do
    if ((SECONDS > 20)); then
        holdfast status
        echo "A node is down, so this update could stop the cluster. Bring the node back first, or use --no-hooks."
        exit 1
    fi
    sleep 2
done
