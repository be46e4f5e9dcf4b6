#!/bin/bash
IFS=, read -ra hosts <<<"$MEMBERS"
record=$NAME-cluster

# This exit code ends the Job without another attempt.
fail() { echo "$*"; exit 3; }

pause() {
    [[ $* == "$reason" ]] || echo "$*"
    reason=$*
    sleep 2
    [[ $(</etc/holdfast/applied/checksum) == "$CHECKSUM" ]] || { echo "A newer Job has taken over."; exit; }
}

api() {
    local account=/var/run/secrets/kubernetes.io/serviceaccount
    curl --silent --max-time 10 --write-out 'HTTP %{http_code}%{onerror} %{errormsg}' --cacert $account/ca.crt \
        --header @<(echo "Authorization: Bearer $(<$account/token)") \
        "https://kubernetes.default.svc/api/v1/namespaces/$NAMESPACE/$1" "${@:2}"
}

write_record() {
    reply=$(api "configmaps/$record?fieldManager=holdfast&force=true$1" --request PATCH \
        --header 'Content-Type: application/apply-patch+yaml' --data "${NEW_RECORD/@NOW@/$(date --utc +%FT%TZ)}")
    [[ $reply == *'HTTP 20'[01] ]]
}

has_cluster() { [[ $(holdfast status --json 2>/dev/null) == *'"role"'* ]]; }

are_empty() {
    for host; do
        view=$(holdfast status --json --url "${HOLDFAST_URL%%:*}://$host" 2>&1)
        [[ $? == 2 && $view != *'"role"'* ]] || return
    done
}

has_no_further_claim() {
    for ((number = ${#hosts[@]}; number < 7; number++)); do
        claim=data-$NAME-$number
        reply=$(api "persistentvolumeclaims/$claim")
        [[ $reply == *'HTTP 404' || ($reply == *'HTTP 200' && $reply != *'"volumeName"'*) ]] || return
    done
}

# For a cluster that this Job has not made.
check_restored() {
    [[ -z $RESTORE || $RESTORE == "${RESTORED:-}" ]] ||
        fail "Nothing was restored, because a cluster was bootstrapped earlier. To keep it, remove restore.claim." \
            "Otherwise stop it, and delete its claims and the ConfigMap $record."
}

until has_cluster; do
    if [[ $BOOTSTRAPPED ]]; then
        check_restored
        pause "Waiting for the cluster that was bootstrapped earlier, according to the ConfigMap $record. If all its" \
            "volumes are lost, stop the clients, because they may still hold locks. Then restore a backup, or run" \
            "'holdfast members bootstrap' in a pod. In an empty cluster, the tokens of Redisson's RFencedLock" \
            "begin at 1 again, unless lock-shared-tokens is set."
    elif ! write_record '&dryRun=All'; then
        pause "The bootstrap waits until it can be recorded in the ConfigMap $record. Let this pod reach the API" \
            "server (see networkPolicy.egress), or run 'holdfast members bootstrap' in a pod. The reply was: $reply"
    elif [[ $reply == *'HTTP 200' ]]; then
        BOOTSTRAPPED=meanwhile
    elif ! has_no_further_claim; then
        pause "Delete the claim $claim. It may have the files of an earlier cluster, so no new one is bootstrapped."
    elif ! are_empty "${hosts[@]:1}"; then
        pause "Waiting for $host: $view"
    elif [[ -z $RESTORE ]] || deliver_backup; then
        is_new=yes
        holdfast members bootstrap --timeout 1m && break
        pause "The cluster has not formed yet."
    fi
done

[[ $is_new ]] || check_restored
until [[ $BOOTSTRAPPED ]] || write_record; do
    pause "Cannot record the cluster in the ConfigMap $record: $reply"
    [[ $is_new ]] || break
done
until holdfast members set "$MEMBERS" --timeout 30s; do pause "The members do not match the pods yet."; done
