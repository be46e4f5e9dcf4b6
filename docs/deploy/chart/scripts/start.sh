#!/bin/bash
set -e
trap exit TERM
cd /data
own_name=$HOLDFAST_CLUSTER_ANNOUNCE_IP
node_file=${HOLDFAST_CLUSTER_CONFIG_FILE:-nodes.conf}
stored() { sed --quiet --regexp-extended "s/^$1 ([^ :]+).*/\1/p" "$node_file"; }

# A removed node sets its files aside, so they can do no harm.
finds_other_cluster() {
    view=$(timeout 5 holdfast status --json --url "$SERVICE_URL" 2>/dev/null)
    [[ $view == *'"role"'* && -z $(stored removed) ]] && ! grep --quiet --file <(stored member) <<<"$view"
}

if grep --quiet --no-messages '^member ' "$node_file"; then
    if finds_other_cluster; then echo "a node of another cluster" >written-by; fi
    # A volume without this file must start, because a full disk can prevent writing it.
    if writer=$(grep --no-messages . written-by) && [[ $writer != "$own_name" ]]; then
        rm --force start-anyway
        echo "This node waits, because its files were written by $writer. They could give a lock two holders."
        echo "To discard them, delete the claim data-$POD and this pod. If you have copied or moved a whole cluster,"
        echo "read about volume snapshots in the manual, and then run this for each pod:"
        echo "    kubectl --namespace $NAMESPACE exec $POD -- touch start-anyway"
        until rm start-anyway 2>/dev/null; do sleep 1; done
    fi
elif [[ $RESTORE_URL && -z $BOOTSTRAPPED && $POD == *-0 ]]; then
    # Only the first node of a new cluster takes the backup. A node that loses its volume later gets the current data.
    until holdfast backup dump.rdb --url "$RESTORE_URL"; do sleep 2; done
fi
# The node must also start on a full disk.
grep --quiet --no-messages --line-regexp "$own_name" written-by || echo "$own_name" >written-by || true
exec holdfast "$@"
