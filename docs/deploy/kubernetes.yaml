# A cluster of three nodes, for any namespace. It needs your image and the Secret `holdfast`:
# see docs/operating/deploy.md.

# For clients. It leads to the ready nodes, and each of them serves all commands.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels: &labels
    app.kubernetes.io/name: holdfast
spec:
  selector: *labels
  ports:
    - { name: redis, port: 6379, targetPort: redis }
    - { name: http, port: 9121, targetPort: http }
---
# Gives each pod a name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-nodes
  labels: &labels
    app.kubernetes.io/name: holdfast
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - { name: redis, port: 6379, targetPort: redis }
    - { name: http, port: 9121, targetPort: http }
    - { name: cluster, port: 16379, targetPort: cluster }
    - { name: sentinel, port: 26379, targetPort: sentinel }
---
# `kubectl drain` must leave a majority.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
  labels: &labels
    app.kubernetes.io/name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels: &labels
    app.kubernetes.io/name: holdfast
spec:
  serviceName: holdfast-nodes
  # Another number adds and removes no member: see docs/operating/members.md.
  replicas: 3
  # The cluster is founded when all nodes run, so the first pod cannot become ready alone.
  podManagementPolicy: Parallel
  # A restarted node catches up before an update stops the next one.
  minReadySeconds: 10
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # One pod on each machine, if there are three machines.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: *labels
      containers:
        - name: holdfast
          # Replace it with the name under which your machines find the image.
          image: holdfast:local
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
            - name: HOLDFAST_REQUIREPASS_FILE
              value: /etc/holdfast/secrets/password
            - name: HOLDFAST_MASTERAUTH_FILE
              value: /etc/holdfast/secrets/cluster-secret
            - name: HOLDFAST_MAXMEMORY
              value: 256mb
            - name: HOLDFAST_MAXMEMORY_CLIENTS
              value: 100mb
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: http, containerPort: 9121 }
            - { name: cluster, containerPort: 16379 }
            - { name: sentinel, containerPort: 26379 }
          # With `tls-port`, add `scheme: HTTPS` to the three probes.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Never /readyz or PING: both fail without a majority, and a restart does not repair that.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # The Service stops sending new clients before the node closes its port.
            preStop:
              exec: { command: [sleep, "5"] }
          # See docs/operating/sizing.md, also for the size of the volume.
          resources:
            requests: { cpu: 500m, memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /etc/holdfast/secrets, readOnly: true }
      volumes:
        - name: secrets
          secret:
            secretName: holdfast
            # 0440 in octal.
            defaultMode: 288
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 5Gi }
