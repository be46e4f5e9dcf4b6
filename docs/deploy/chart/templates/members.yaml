{{- $name := include "holdfast.name" . -}}
{{- $record := include "holdfast.record" . | fromYaml -}}
{{- $checksum := include "holdfast.nodes" . | sha256sum -}}

{{- define "holdfast.membersEnv" -}}
- { name: NAME, value: {{ include "holdfast.name" . }} }
- name: MEMBERS
  value: {{ include "holdfast.members" . }}
- { name: CHECKSUM, value: {{ include "holdfast.nodes" . | sha256sum | quote }} }
{{- end -}}

{{- /*
The record of the bootstrap. The Job writes it, so it is no part of the release, and no upgrade, rollback, uninstall or
sync changes it. The Job replaces @NOW@ by the date.
Argo CD can take an object with the label `instance` for its own.
*/ -}}
{{- define "holdfast.newRecord" -}}
{{- $metadata := omit (include "holdfast.metadata" (list . "-cluster") | fromYaml) "namespace" -}}
{{- $_ := unset $metadata.labels "app.kubernetes.io/instance" -}}
{{- $data := dict "bootstrapped" "@NOW@" "restored" (include "holdfast.restore" .) -}}
{{- dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" $data | toJson -}}
{{- end -}}

{{- define "holdfast.bootstrapEnv" -}}
{{ include "holdfast.membersEnv" . }}
- name: NEW_RECORD
  value: |-
    {{ include "holdfast.newRecord" . }}
{{ include "holdfast.recorded" (list . "bootstrapped") }}
{{- end -}}

{{- define "holdfast.restoreEnv" -}}
{{ include "holdfast.bootstrapEnv" . }}
{{ include "holdfast.recorded" (list . "restored") }}
- { name: RESTORE, value: {{ include "holdfast.restore" . | quote }} }
- { name: FILE, value: {{ .Values.restore.file | default "" | quote }} }
{{- if .Values.tls.enabled }}
{{ include "holdfast.tlsOptions" . }}
{{- end }}
{{- with .Values.config.databases }}
- { name: HOLDFAST_DATABASES, value: {{ int . | quote }} }
{{- end }}
{{- end -}}

{{- define "holdfast.updateEnv" -}}
{{ include "holdfast.membersEnv" . }}
- { name: OWN_SECRET, value: {{ .Values.existingSecret | default "" | quote }} }
- { name: OWN_TLS_SECRET, value: {{ .Values.tls.existingSecret | default "" | quote }} }
{{- end -}}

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
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-cluster], verbs: [create, patch] }
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames:
      {{- range untilStep 3 7 1 }}
      - data-{{ $name }}-{{ . }}
      {{- end }}
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "holdfast.metadata" (list . "-members") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-members }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}-members }
{{- if .Values.replicas }}
{{- $job := dict "root" . "script" "set-members" "env" (include "holdfast.bootstrapEnv" .) "account" (printf "%s-members" $name) }}
{{- if and .Values.restore.claim (not $record) }}
{{- $job = merge (dict "functions" "restore" "env" (include "holdfast.restoreEnv" .) "claim" .Values.restore.claim "resources" .Values.resources) $job }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "holdfast.metadata" (list . "-restore") | nindent 2 }}
spec:
  selector:
    app.kubernetes.io/name: {{ $name }}-job
    app.kubernetes.io/component: set-members
  ports:
    - { name: redis, port: 6379 }
{{- end }}
---
{{- /*
Not a hook: with --wait, Helm runs later hooks only when the pods are ready, and that needs this Job. In Argo CD, a hook
that waits for a pod would block all later syncs.
*/}}
# Bootstraps or restores the cluster once, and makes its members match the pods.
{{- $pod := include "holdfast.jobPod" $job }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.jobMetadata" (list . "-members" $pod) | nindent 2 }}
  annotations:
    # Without pruning, a finished Job of this name may be left from earlier values.
    argocd.argoproj.io/sync-options: Force=true,Replace=true
spec:
  {{- if $job.claim }}
  podFailurePolicy:
    rules:
      # The schema of Kubernetes 1.27 demands both fields.
      - { action: FailJob, onExitCodes: { operator: In, values: [3] }, onPodConditions: [] }
  {{- end }}
  {{- include "holdfast.jobSpec" (list . $pod) | nindent 2 }}
---
# Removes members before their pods, and refuses an update that could stop the cluster. Helm then changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list . "-before-update") | nindent 2 }}
  annotations:
    {{- $applied := dig "data" "checksum" "" (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-defaults" $name)) }}
    helm.sh/hook: {{ if ne $applied $checksum }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # It must not start late and remove members after Helm has given up.
  activeDeadlineSeconds: 280
  template:
    {{- include "holdfast.jobPod" (dict "root" . "script" "before-update" "env" (include "holdfast.updateEnv" .) "isEarly" true) | nindent 4 }}
{{- end }}
