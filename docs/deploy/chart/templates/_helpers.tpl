{{/* The name of the Service and the StatefulSet, and the prefix of all other names. */}}
{{- define "holdfast.name" -}}
{{- ternary .Release.Name (printf "%s-holdfast" .Release.Name) (contains "holdfast" .Release.Name) -}}
{{- end }}

{{- define "holdfast.secret" -}}
{{- .Values.existingSecret | default (include "holdfast.name" .) -}}
{{- end }}

{{- define "holdfast.tlsSecret" -}}
{{- .Values.tls.existingSecret | default (printf "%s-tls" (include "holdfast.name" .)) -}}
{{- end }}

{{- define "holdfast.scheme" -}}
{{- ternary "rediss" "redis" .Values.tls.enabled -}}
{{- end }}

{{/* Selects the nodes, and no pod of a Job. A StatefulSet cannot change its selector. */}}
{{- define "holdfast.selector" -}}
app.kubernetes.io/name: {{ include "holdfast.name" . }}
{{- end }}

{{/* The metadata of an object. Takes the context and the suffix of the name. */}}
{{- define "holdfast.metadata" -}}
name: {{ include "holdfast.name" (first .) }}{{ last . }}
labels:
  {{- include "holdfast.selector" (first .) | nindent 2 }}
{{- end }}

{{/* The host names of all nodes, for a container that has the variables of `holdfast.domain`. */}}
{{- define "holdfast.members" -}}
{{- range $number := until (max 3 .Values.replicas | int) -}}
{{ if $number }},{{ end }}{{ include "holdfast.name" $ }}-{{ $number }}.$(DOMAIN)
{{- end -}}
{{- end }}

{{- define "holdfast.domain" -}}
- name: POD
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: NAMESPACE
  valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
- name: DOMAIN
  value: {{ include "holdfast.name" . }}-nodes.$(NAMESPACE).svc
{{- end }}

{{/* The date of the bootstrap, if it has happened. */}}
{{- define "holdfast.bootstrapped" -}}
- name: BOOTSTRAPPED
  valueFrom:
    configMapKeyRef: { name: {{ include "holdfast.name" . }}-state, key: bootstrapped, optional: true }
{{- end }}

{{/* Lets the subcommands connect and log in. Takes the context and the hosts. */}}
{{- define "holdfast.login" -}}
- name: HOLDFAST_URL
  value: {{ include "holdfast.scheme" (first .) }}://{{ last . }}
- name: HOLDFAST_REQUIREPASS_FILE
  value: /etc/holdfast/secrets/password
{{- if (first .).Values.tls.enabled }}
- name: SSL_CERT_FILE
  value: /etc/holdfast/tls/ca.crt
{{- end }}
{{- end }}

{{/* The options with which a server has TLS on all ports. */}}
{{- define "holdfast.tlsOptions" -}}
- { name: HOLDFAST_PORT, value: "0" }
- { name: HOLDFAST_TLS_PORT, value: "6379" }
- { name: HOLDFAST_TLS_AUTH_CLIENTS, value: "no" }
- { name: HOLDFAST_TLS_CERT_FILE, value: /etc/holdfast/tls/tls.crt }
- { name: HOLDFAST_TLS_KEY_FILE, value: /etc/holdfast/tls/tls.key }
- { name: HOLDFAST_TLS_CA_CERT_FILE, value: /etc/holdfast/tls/ca.crt }
{{- end }}

{{/* The bytes of a size such as 1.5Gi. */}}
{{- define "holdfast.bytes" -}}
{{- $units := dict "k" 1e3 "Ki" 1024 "M" 1e6 "G" 1e9 "T" 1e12 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[A-Za-z]+$" .) | default 1) | int64 -}}
{{- end }}

{{/* The command that runs a file of scripts/. Takes the context and the name. */}}
{{- define "holdfast.script" -}}
- bash
- -c
- |
  {{- (first .).Files.Get (printf "scripts/%s.sh" (last .)) | trimPrefix "#!/bin/bash" | trim | nindent 2 }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "holdfast.pod" -}}
# Otherwise a Service named holdfast-http would set HOLDFAST_HTTP_PORT.
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $name, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ dict $name $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* What all containers have in common. It ends with the mounts, so that more can follow. */}}
{{- define "holdfast.container" -}}
image: {{ required "Set image.repository to the image of holdfast." .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
volumeMounts:
  - { name: data, mountPath: /data }
  - { name: secrets, mountPath: /etc/holdfast/secrets, readOnly: true }
  {{- if .Values.tls.enabled }}
  - { name: tls, mountPath: /etc/holdfast/tls, readOnly: true }
  {{- end }}
{{- end }}

{{/*
The pod of a Job. Takes a dict:
  root       the context
  script     the name of its script, and of its container
  env        more environment variables, as YAML
  claim      optional: the volume for /backups
  account    optional: the service account
  resources  optional: instead of jobs.resources
  restart    optional: instead of OnFailure
*/}}
{{- define "holdfast.jobPod" -}}
{{- $root := .root -}}
metadata:
  labels:
    app.kubernetes.io/name: {{ include "holdfast.name" $root }}-job
    app.kubernetes.io/component: {{ .script }}
  {{- with $root.Values.jobs.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  restartPolicy: {{ .restart | default "OnFailure" }}
  # Each script is safe to interrupt, and must not continue beside that of a newer revision.
  terminationGracePeriodSeconds: 1
  {{- if .account }}
  serviceAccountName: {{ .account }}
  {{- else }}
  automountServiceAccountToken: false
  {{- end }}
  {{- include "holdfast.pod" $root | nindent 2 }}
  containers:
    - name: {{ .script }}
      command:
        {{- include "holdfast.script" (list $root .script) | nindent 8 }}
      env:
        {{- include "holdfast.domain" $root | nindent 8 }}
        {{- include "holdfast.login" (list $root (include "holdfast.members" $root)) | nindent 8 }}
        {{- .env | trim | nindent 8 }}
      resources:
        {{- .resources | default $root.Values.jobs.resources | toYaml | nindent 8 }}
      {{- include "holdfast.container" $root | nindent 6 }}
        {{- if .claim }}
        - { name: backups, mountPath: /backups }
        {{- end }}
  volumes:
    - { name: data, emptyDir: {} }
    - name: secrets
      secret:
        secretName: {{ include "holdfast.secret" $root }}
        items: [{ key: password, path: password }]
    {{- if $root.Values.tls.enabled }}
    - name: tls
      secret: { secretName: {{ include "holdfast.tlsSecret" $root }} }
    {{- end }}
    {{- with .claim }}
    - name: backups
      persistentVolumeClaim: { claimName: {{ . }} }
    {{- end }}
{{- end }}

{{/*
A Job that runs until it succeeds. Takes the context, the suffix of its name, and its pod. Each revision gets a new Job.
`helm template` has no revisions and the pod of a Job cannot change, so the name also depends on the pod.
*/}}
{{- define "holdfast.job" -}}
{{- $root := first . -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list $root (printf "%s-%s" (index . 1) (cat $root.Release.Revision (last .) | sha256sum | trunc 6))) | nindent 2 }}
spec:
  backoffLimit: 10000
  {{- with $root.Values.jobs.ttlSecondsAfterFinished }}
  ttlSecondsAfterFinished: {{ int . }}
  {{- end }}
  template:
    {{- last . | nindent 4 }}
{{- end }}
