# A cluster of three nodes, for any namespace. It needs your image and the Secret `holdfast`:
# see docs/operating/kubernetes.md.
#
# Generated from the chart with `UPDATE_MANIFEST=1 redis-tests/deploy/run chart`.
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
# The Job below records here that the cluster was bootstrapped. Updates keep that entry.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-state
  labels:
    app.kubernetes.io/name: holdfast
---
# Empty files for the keys that the Secret has only during a rotation.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-defaults
  labels:
    app.kubernetes.io/name: holdfast
data:
  password-alternate: ""
  cluster-secret-alternate: ""
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: holdfast-members
  labels:
    app.kubernetes.io/name: holdfast
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [holdfast-state], verbs: [patch] }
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
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/component: nodes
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
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: holdfast
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
      containers:
        - name: holdfast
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
              value: "256mb"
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
                    # Meanwhile the Service stops sending new clients.
                    sleep 5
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
# Bootstraps the cluster once, and makes its members match the pods.
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-members-35eb2c
  labels:
    app.kubernetes.io/name: holdfast
spec:
  backoffLimit: 10000
  ttlSecondsAfterFinished: 60
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast-job
        app.kubernetes.io/component: set-members
    spec:
      restartPolicy: OnFailure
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
            - name: MEMBERS
              value: holdfast-0.$(DOMAIN),holdfast-1.$(DOMAIN),holdfast-2.$(DOMAIN)
            - name: STATE
              value: holdfast-state
            - name: BOOTSTRAPPED
              valueFrom:
                configMapKeyRef: { name: holdfast-state, key: bootstrapped, optional: true }
          resources:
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
      volumes:
        - { name: data, emptyDir: {} }
        - name: secrets
          secret:
            secretName: holdfast
            items: [{ key: password, path: password }]
