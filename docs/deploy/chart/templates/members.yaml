{{- $name := include "holdfast.name" . -}}
{{- $members := printf "- name: MEMBERS\n  value: %s" (include "holdfast.members" .) -}}
# The Job below records here that the cluster was bootstrapped. Updates keep that entry.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-state") | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "holdfast.metadata" (list . "-members") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "holdfast.metadata" (list . "-members") | nindent 2 }}
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-state], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "holdfast.metadata" (list . "-members") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-members }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}-members }
{{- if .Values.replicas }}
---
{{- /* Not a hook: with --wait, Helm runs later hooks only when the pods are ready, and that needs this Job. */}}
# Bootstraps the cluster once, and makes its members match the pods.
{{- $env := printf "%s\n- name: STATE\n  value: %s-state\n%s" $members $name (include "holdfast.bootstrapped" .) }}
{{- $pod := include "holdfast.jobPod" (dict "root" . "script" "set-members" "env" $env "account" (printf "%s-members" $name)) }}
{{ include "holdfast.job" (list . "-members" $pod) }}
---
# Removes members before their pods, and refuses an update that could stop the cluster. Helm then changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list . "-before-update") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # It must not start late and remove members after Helm has given up.
  activeDeadlineSeconds: 280
  template:
    {{- include "holdfast.jobPod" (dict "root" . "script" "before-update" "env" $members "restart" "Never") | nindent 4 }}
{{- end }}
