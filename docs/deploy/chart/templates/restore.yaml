{{- $name := include "holdfast.name" . }}
{{- $state := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-state" $name) }}
{{- if and .Values.restore.claim .Values.replicas (not (dig "data" "bootstrapped" "" $state)) }}
apiVersion: v1
kind: Service
metadata:
  {{- include "holdfast.metadata" (list . "-restore") | nindent 2 }}
spec:
  selector:
    app.kubernetes.io/name: {{ $name }}-job
    app.kubernetes.io/component: serve-backup
  ports:
    - { name: redis, port: 6379 }
---
{{- $env := printf "- { name: FILE, value: %q }\n%s" .Values.restore.file (include "holdfast.bootstrapped" .) }}
{{- if .Values.tls.enabled }}
{{- $env = printf "%s\n%s" $env (include "holdfast.tlsOptions" .) }}
{{- end }}
{{- with .Values.config.databases }}
{{- $env = printf "%s\n- { name: HOLDFAST_DATABASES, value: '%d' }" $env (int .) }}
{{- end }}
{{- $pod := include "holdfast.jobPod" (dict "root" . "script" "serve-backup" "env" $env "claim" .Values.restore.claim "resources" .Values.resources) }}
{{ include "holdfast.job" (list . "-restore" $pod) }}
{{- end }}
