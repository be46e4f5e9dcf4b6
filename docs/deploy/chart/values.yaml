# The manual explains these values: docs/operating/kubernetes.md.

image:
  # The image of holdfast, for example registry.example.com/holdfast.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes: 3, 5 or 7. Changing it adds or removes members. 0 stops the cluster and keeps its volumes.
replicas: 3

# Lets several nodes share a machine. Only for tests and small clusters: the failure of that machine can stop all locking.
allowSameMachine: false

# Your own Secret with the keys `password` and `cluster-secret`. Without one, the installation generates them.
existingSecret: ""

# Options of the server, for example { lock-names: "*lock* orders:*", loglevel: verbose }.
config: {}

# The resources of each node. `maxmemory` and `maxmemory-clients` are derived from the memory limit.
resources:
  requests:
    cpu: 500m
  limits:
    memory: 1Gi

# The volume of each node. Kubernetes does not let you change these values after the installation.
storage:
  size: 5Gi
  # Empty means the default storage class.
  className: ""

tls:
  # Encrypts all ports.
  enabled: false
  # Your own Secret with the keys `tls.crt`, `tls.key` and `ca.crt`. Without one, the chart generates a certificate.
  existingSecret: ""

monitoring:
  # Adds a ServiceMonitor and alerts for the Prometheus Operator, and a ConfigMap with the Grafana dashboard.
  enabled: false
  # The labels by which your Prometheus selects ServiceMonitors and rules.
  labels: {}
  # The labels by which the sidecar of Grafana finds dashboards.
  dashboardLabels:
    grafana_dashboard: "1"

networkPolicy:
  enabled: false
  # Who may connect as a client, written like `from` in a NetworkPolicy. The default is every pod of the namespace.
  clients:
    - podSelector: {}
  # Who else may reach the HTTP port, for example Prometheus.
  monitoring: []

backup:
  # Writes backups to a separate volume.
  enabled: false
  schedule: "17 3 * * *"
  # The number of backups to keep.
  keep: 14
  # Your own PersistentVolumeClaim. Without one, the chart creates a claim that outlives the release.
  existingClaim: ""
  size: 5Gi
  className: ""

# Starts a new cluster from a backup. It has no effect once the cluster exists.
restore:
  # The PersistentVolumeClaim that has the backup.
  claim: ""
  # The file in that volume. The default is the newest scheduled backup.
  file: ""

# The Jobs that change the members, make backups and restore one.
jobs:
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
  podAnnotations: {}
  # Deletes finished Jobs after this time. By default they stay until an upgrade replaces them.
  ttlSecondsAfterFinished: null

# For the pods of the nodes.
podAnnotations: {}
podLabels: {}

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
