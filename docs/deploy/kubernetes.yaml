# A cluster of three nodes, for any namespace. It needs your image and the Secret `holdfast`:
# see docs/operating/kubernetes.md.
#
# Generated from the chart with `UPDATE_MANIFEST=1 redis-tests/run deploy -k manifest`.
---
# `kubectl drain` takes one node at a time. `maxUnavailable` would overlook members whose pods were scaled away.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
spec:
  minAvailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast-members
  labels:
    app.kubernetes.io/name: holdfast
---
# Empty files for the keys that the Secret has only during a rotation. The checksum tells the Jobs which version of
# the StatefulSet is applied.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-defaults
  labels:
    app.kubernetes.io/name: holdfast
data:
  password-alternate: ""
  cluster-secret-alternate: ""
  checksum: "663041197e3bd8637bebb61a78e4d014915e31470ce429c5b92f3e3285b55efe"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: holdfast-members
  labels:
    app.kubernetes.io/name: holdfast
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [holdfast-cluster], verbs: [create, patch] }
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames:
      - data-holdfast-3
      - data-holdfast-4
      - data-holdfast-5
      - data-holdfast-6
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: holdfast-members
  labels:
    app.kubernetes.io/name: holdfast
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: holdfast-members }
subjects:
  - { kind: ServiceAccount, name: holdfast-members }
---
# For clients. It leads to the ready nodes, and each of them serves all commands.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
spec:
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - { name: redis, port: 6379, targetPort: redis }
    - { name: http, port: 9121, targetPort: http }
---
# Gives each pod a name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-nodes
  labels:
    app.kubernetes.io/component: nodes
    app.kubernetes.io/name: holdfast
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - { name: redis, port: 6379, targetPort: redis }
    - { name: http, port: 9121, targetPort: http }
    - { name: cluster, port: 16379, targetPort: cluster }
    - { name: sentinel, port: 26379, targetPort: sentinel }

---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
spec:
  serviceName: holdfast-nodes
  # Do not use `kubectl scale`: it adds and removes no member.
  replicas: 3
  # No pod can become ready alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
    spec:
      automountServiceAccountToken: false
      # For the wait in `preStop`. The node itself ends within five seconds.
      terminationGracePeriodSeconds: 300
      # Otherwise a Service named holdfast-http would set HOLDFAST_HTTP_PORT.
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      # Never two nodes on one machine, not even during a drain: nothing would move the pod back.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: holdfast
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
      containers:
        - name: holdfast
          command:
            - bash
            - -c
            - |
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
            # The name of the script. Any `args` follow, and go to the server.
            - start
          image: holdfast:local
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /etc/holdfast/secrets, readOnly: true }
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: DOMAIN
              value: holdfast-nodes.$(NAMESPACE).svc
            - name: SERVICE_URL
              value: redis://holdfast
            - name: HOLDFAST_CLUSTER_NODES
              value: holdfast-0.$(DOMAIN),holdfast-1.$(DOMAIN),holdfast-2.$(DOMAIN)
            # A pod keeps its name, but not its IP address.
            - name: HOLDFAST_CLUSTER_ANNOUNCE_IP
              value: $(POD).$(DOMAIN)
            # Empty nodes form a new cluster only after `holdfast members bootstrap`.
            - name: HOLDFAST_CLUSTER_BOOTSTRAP
              value: "no"
            - name: HOLDFAST_URL
              value: redis://127.0.0.1
            - name: HOLDFAST_REQUIREPASS_FILE
              value: /etc/holdfast/secrets/password
            - name: HOLDFAST_REQUIREPASS_ALTERNATE_FILE
              value: /etc/holdfast/secrets/password-alternate
            - name: HOLDFAST_MASTERAUTH_FILE
              value: /etc/holdfast/secrets/cluster-secret
            - name: HOLDFAST_MASTERAUTH_ALTERNATE_FILE
              value: /etc/holdfast/secrets/cluster-secret-alternate
            - name: HOLDFAST_CLUSTER_REJOIN
              value: "yes"
            - name: HOLDFAST_MAXMEMORY
              value: "513mb"
            - name: HOLDFAST_MAXMEMORY_CLIENTS
              value: "102mb"
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: http, containerPort: 9121 }
            - { name: cluster, containerPort: 16379 }
            - { name: sentinel, containerPort: 26379 }
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Never /readyz or PING: both fail without a majority, and a restart does not repair that.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # A restarted node is ready when it has caught up, and only then does an update stop the next one.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    # An update can stop this pod while another one is down, so a ready node first waits until all members are online.
                    is_ready() { curl -fsm 2 http://127.0.0.1:9121/readyz || curl -fskm 2 https://127.0.0.1:9121/readyz; }
                    is_degraded() { holdfast status; (($? == 1)); }
                    while ((SECONDS < 270)) && is_ready && is_degraded; do sleep 1; done
                    # Meanwhile the Service stops sending new clients. DNS may also cache the old address of a restarted pod for 30 seconds.
                    # Two of these waits pass before the third pod stops, so clients can always reach one of three pods by its name.
                    sleep 15
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
      volumes:
        - name: secrets
          projected:
            # 0440 in octal.
            defaultMode: 288
            # A key of the Secret replaces the empty file of the same name.
            sources:
              - configMap: { name: holdfast-defaults }
              - secret: { name: holdfast }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 5Gi }

---
# Bootstraps or restores the cluster once, and makes its members match the pods.
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-members-d7f37e
  labels:
    app.kubernetes.io/name: holdfast
  annotations:
    # Without pruning, a finished Job of this name may be left from earlier values.
    argocd.argoproj.io/sync-options: Force=true,Replace=true
spec:
  backoffLimit: 10000
  ttlSecondsAfterFinished: 60
  template:
    metadata:
      labels:
        app.kubernetes.io/component: set-members
        app.kubernetes.io/name: holdfast-job
    spec:
      restartPolicy: Never
      # Each script is safe to interrupt, and must not continue beside that of a newer revision.
      terminationGracePeriodSeconds: 1
      serviceAccountName: holdfast-members
      # Otherwise a Service named holdfast-http would set HOLDFAST_HTTP_PORT.
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: set-members
          command:
            - bash
            - -c
            - |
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
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: DOMAIN
              value: holdfast-nodes.$(NAMESPACE).svc
            - name: HOLDFAST_URL
              value: redis://holdfast-0.$(DOMAIN),holdfast-1.$(DOMAIN),holdfast-2.$(DOMAIN)
            - name: HOLDFAST_REQUIREPASS_FILE
              value: /etc/holdfast/secrets/password
            - { name: NAME, value: holdfast }
            - name: MEMBERS
              value: holdfast-0.$(DOMAIN),holdfast-1.$(DOMAIN),holdfast-2.$(DOMAIN)
            - { name: CHECKSUM, value: "663041197e3bd8637bebb61a78e4d014915e31470ce429c5b92f3e3285b55efe" }
            - name: NEW_RECORD
              value: |-
                {"apiVersion":"v1","data":{"bootstrapped":"@NOW@","restored":""},"kind":"ConfigMap","metadata":{"labels":{"app.kubernetes.io/name":"holdfast"},"name":"holdfast-cluster"}}
            - name: BOOTSTRAPPED
              valueFrom:
                configMapKeyRef: { name: holdfast-cluster, key: bootstrapped, optional: true }
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          image: holdfast:local
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /etc/holdfast/secrets, readOnly: true }
            - { name: applied, mountPath: /etc/holdfast/applied, readOnly: true }
      volumes:
        - { name: data, emptyDir: {} }
        - name: applied
          configMap: { name: holdfast-defaults, optional: true }
        - name: secrets
          secret:
            secretName: holdfast
            items: [{ key: password, path: password }]
            optional: false
