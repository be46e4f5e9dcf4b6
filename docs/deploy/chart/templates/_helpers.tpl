{{/*
The name of the Service and the StatefulSet, and the prefix of all other names. It ignores the alias of a subchart,
because an installed release would lose its volumes with another name.
*/}}
{{- define "holdfast.name" -}}
{{- $chart := .Values.nameOverride | default "holdfast" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name)) -}}
{{- ternary $name (printf "%s-%s" (trunc 33 $name | trimSuffix "-") (sha256sum $name | trunc 6)) (le (len $name) 40) -}}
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

{{/* Takes the context and maps of labels, of which the first has priority. */}}
{{- define "holdfast.labels" -}}
{{- $labels := dict -}}
{{- range append (rest .) (first .).Values.commonLabels -}}
{{- $labels = merge $labels (. | default dict) -}}
{{- end -}}
{{- toYaml $labels -}}
{{- end }}

{{/* The metadata of an object. Takes the context, the suffix of the name, and optionally more labels. */}}
{{- define "holdfast.metadata" -}}
{{- $root := first . -}}
name: {{ include "holdfast.name" $root }}{{ index . 1 }}
namespace: {{ quote $root.Release.Namespace }}
labels:
  {{- include "holdfast.labels" (concat (list $root (include "holdfast.selector" $root | fromYaml)) (slice . 2)) | nindent 2 }}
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

{{/* The backup that the values ask for, if any. */}}
{{- define "holdfast.restore" -}}
{{- list .Values.restore.claim .Values.restore.file | compact | join "/" -}}
{{- end }}

{{/* The record of the bootstrap, as YAML. It is empty before the bootstrap, and for `helm template`. */}}
{{- define "holdfast.record" -}}
{{- $name := include "holdfast.name" . -}}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-cluster" $name)).data -}}
{{- toYaml . -}}
{{- end -}}
{{- end }}

{{/* An entry of that record as an environment variable. Takes the context and the key. */}}
{{- define "holdfast.recorded" -}}
- name: {{ upper (last .) }}
  valueFrom:
    configMapKeyRef: { name: {{ include "holdfast.name" (first .) }}-cluster, key: {{ last . }}, optional: true }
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

{{/* The command that runs files of scripts/. Takes the context and their names. */}}
{{- define "holdfast.script" -}}
- bash
- -c
- |
  {{- range rest . | compact }}
  {{- (first $).Files.Get (printf "scripts/%s.sh" .) | trimPrefix "#!/bin/bash" | trim | nindent 2 }}
  {{- end }}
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
