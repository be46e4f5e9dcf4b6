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
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      # For the wait in `preStop`. The node itself ends within five seconds.
      terminationGracePeriodSeconds: 300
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
        # One pod in each zone. If all your machines have this label, `DoNotSchedule` makes that certain.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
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
          # A restarted node is ready when it has caught up, and only then does an update stop the next one.
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # With `Parallel`, an update can stop this pod while another one is down. So a ready node first waits for
            # the others. In the last five seconds, the Service stops sending new clients.
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    ready() { curl -fsm 2 "http://$1:9121/readyz" || curl -fskm 2 "https://$1:9121/readyz"; }
                    all_ready() { for node in ${HOLDFAST_CLUSTER_NODES//,/ }; do ready "$node" || return; done; }
                    while ((SECONDS < 270)) && ready 127.0.0.1 && ! all_ready; do sleep 1; done
                    sleep 5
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
