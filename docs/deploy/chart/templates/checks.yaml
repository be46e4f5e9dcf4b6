{{- /* Refuses values that the schema cannot judge. */ -}}
{{- $name := include "holdfast.name" . }}

{{- if or (gt (len $name) 40) (not (regexMatch "^[a-z][-a-z0-9]*$" $name)) }}
{{- fail (printf "The name %s must begin with a letter, contain no dot, and have at most 40 characters. Choose another release name." $name) }}
{{- end }}

{{- range $option, $_ := .Values.config }}
{{- if regexMatch "^(port|bind|dir|appendonly|sentinel-port|http-(port|bind)|(requirepass|masterauth).*|cluster-(nodes|port|bootstrap|announce.*)|tls-(port|cluster|auth-clients|(cert|key|ca-cert)-file))$" $option }}
{{- fail (printf "config.%s cannot be set, because the chart depends on it. See the values replicas, existingSecret and tls." $option) }}
{{- end }}
{{- end }}

{{- if lt (include "holdfast.bytes" .Values.resources.limits.memory | int64) 134217728 }}
{{- fail "resources.limits.memory must be at least 128Mi." }}
{{- end }}

{{- if and .Values.tls.existingSecret (not .Values.tls.enabled) }}
{{- fail "tls.existingSecret needs tls.enabled=true." }}
{{- end }}

{{- if and .Values.restore.file (not .Values.restore.claim) }}
{{- fail "restore.file needs restore.claim, the volume that has the file." }}
{{- end }}

{{- if and .Values.restore.claim .Release.IsInstall }}
{{- range $number := until (int .Values.replicas) }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $number) }}
{{- fail (printf "A restore needs new volumes, but the claim data-%s-%d exists. To keep its data, remove restore.claim or choose another release name. Otherwise delete the old claims." $name $number) }}
{{- end }}
{{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $hasTls := eq (first .spec.template.spec.containers).readinessProbe.httpGet.scheme "HTTPS" }}
{{- if and .spec.replicas (ne $hasTls $.Values.tls.enabled) }}
{{- fail "tls.enabled cannot change while the nodes run, because nodes with and without TLS cannot connect. If you have only omitted it, add --reset-then-reuse-values. Otherwise upgrade with replicas=0 first." }}
{{- end }}
{{- /* Kubernetes would refuse this only after members have been removed. */}}
{{- $claim := (first .spec.volumeClaimTemplates).spec }}
{{- $size := $claim.resources.requests.storage }}
{{- $class := $claim.storageClassName | default "" }}
{{- if or (ne (include "holdfast.bytes" $size) (include "holdfast.bytes" $.Values.storage.size)) (ne $class $.Values.storage.className) }}
{{- fail (printf "Kubernetes does not let storage change: keep storage.size=%s and storage.className=%q. To enlarge the volumes, edit their claims." $size $class) }}
{{- end }}
{{- end }}
