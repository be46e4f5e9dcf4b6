# An application with an agent as its sidecar, for a cluster named holdfast in the same namespace.
# It needs Kubernetes 1.29 or later. See docs/operating/kubernetes.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: application
  labels: &labels
    app.kubernetes.io/name: application
spec:
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      # Otherwise a Service whose name begins with holdfast could set options of the agent.
      enableServiceLinks: false
      initContainers:
        - name: holdfast-agent
          image: holdfast:local
          # Makes it a sidecar, which starts before the application and stops after it.
          restartPolicy: Always
          # The probes come from outside the pod, over IPv4 or IPv6.
          args: [agent, --http-port=9121, "--http-bind=::"]
          env:
            # That of the cluster.
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: DOMAIN
              value: holdfast-nodes.$(NAMESPACE).svc
            # Three names suffice for a larger cluster too, because the agent learns the others.
            - name: HOLDFAST_URL
              value: holdfast-0.$(DOMAIN),holdfast-1.$(DOMAIN),holdfast-2.$(DOMAIN)
          ports:
            - { name: agent-http, containerPort: 9121 }
          # Not /readyz: without a leader, a restart of the agent would only close all connections.
          startupProbe:
            httpGet: { path: /healthz, port: agent-http }
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 30
          livenessProbe:
            httpGet: { path: /healthz, port: agent-http }
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: { cpu: 50m, memory: 32Mi }
          securityContext: &restricted
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
      containers:
        # Replace it with yours. It connects to 127.0.0.1:6379, and has the password.
        - name: application
          image: holdfast:local
          command:
            - sh
            - -c
            - |
              # This drops the line end that a Secret from a file may have.
              export REDISCLI_AUTH="`printenv PASSWORD`"
              trap exit TERM
              while sleep 1; do redis-cli INCR seconds; done
          env:
            - name: PASSWORD
              valueFrom: { secretKeyRef: { name: holdfast, key: password } }
          securityContext: *restricted
