{{- if .Values.monitoring.enabled }}
{{- $name := include "holdfast.name" . }}
{{- /* The alerts group by job, so each cluster needs its own. */}}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
# A ServiceMonitor can take the user name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  {{- include "holdfast.metadata" (list . "-metrics") | nindent 2 }}
data:
  username: {{ b64enc "default" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "holdfast.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec:
  # This Service also has the pods that are not ready.
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      interval: 15s
      basicAuth:
        username: { name: {{ $name }}-metrics, key: username }
        password: { name: {{ include "holdfast.secret" . }}, key: password }
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: { name: {{ include "holdfast.tlsSecret" . }}, key: ca.crt }
      {{- end }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
        # A pod keeps its name, but not its IP address.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "holdfast.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec:
  {{- $alerts := .Files.Get "monitoring/prometheus-alerts.yml" | replace `job="holdfast"` (printf "job=%q" $job) | fromYaml }}
  {{- $disabled := .Values.monitoring.disabledAlerts | default list }}
  {{- $known := list }}
  {{- range $group := $alerts.groups }}
    {{- $rules := list }}
    {{- range $group.rules }}
      {{- $known = append $known .alert }}
      {{- if not (has .alert $disabled) }}
        {{- $rules = append $rules . }}
      {{- end }}
    {{- end }}
    {{- $_ := set $group "rules" $rules }}
  {{- end }}
  {{- range $disabled }}
    {{- if not (has . $known) }}
      {{- fail (printf "monitoring.disabledAlerts: there is no alert %s. The alerts are %s" . (join ", " $known)) }}
    {{- end }}
  {{- end }}
  {{- toYaml $alerts | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-dashboard" .Values.monitoring.dashboardLabels) | nindent 2 }}
data:
  holdfast.json: |
    {{- .Files.Get "monitoring/grafana-dashboard.json" | trim | nindent 4 }}
{{- end }}
