{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "holdfast.selector" . | nindent 14 }}
    - ports: [{ port: 6379 }, { port: 26379 }, { port: 9121 }]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ include "holdfast.name" . }}-job
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{ port: 9121 }]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
