#!/bin/bash
set -e
# Only once for each installation: if all volumes are lost later, clients may still hold locks.
if [ -z "$BOOTSTRAPPED" ]; then
    holdfast members bootstrap
    account=/var/run/secrets/kubernetes.io/serviceaccount
    curl --fail --silent --show-error --max-time 30 --output /dev/null --cacert $account/ca.crt \
        --header @<(echo "Authorization: Bearer $(<$account/token)") \
        --request PATCH --header 'Content-Type: application/merge-patch+json' \
        --data "{\"data\": {\"bootstrapped\": \"$(date --utc +%FT%TZ)\"}}" \
        "https://kubernetes.default.svc/api/v1/namespaces/$NAMESPACE/configmaps/$STATE"
fi
holdfast members set "$MEMBERS"
