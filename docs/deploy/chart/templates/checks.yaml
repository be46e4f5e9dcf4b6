{{- /* Refuses values that the schema cannot judge. */ -}}
{{- $name := include "holdfast.name" . }}

{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
{{- fail (printf "The name %s must begin with a letter and contain no dot. Choose another release name, or set fullnameOverride." $name) }}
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

{{- /* The Job and the nodes guard against these cases too, but Helm can say so at once. */}}
{{- $record := include "holdfast.record" . | fromYaml }}
{{- /* Not Release.IsInstall, because a parent chart can add this one in an upgrade. */}}
{{- if not (lookup "v1" "Service" .Release.Namespace (printf "%s-nodes" $name)) }}
{{- $claims := list }}
{{- range until 7 }}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}
{{- $claims = append $claims .metadata.name }}
{{- end }}
{{- end }}
{{- if and .Values.restore.claim $claims }}
{{- fail (printf "A restore needs new volumes, but these claims exist: %s. To keep their data, remove restore.claim or choose another release name. Otherwise delete them." (join " " $claims)) }}
{{- end }}
{{- if and $record .Values.replicas (not $claims) }}
{{- fail (printf "A cluster of this name was bootstrapped at %s, and its volumes are gone. A new one would grant locks that clients may still hold. Stop the clients, run `kubectl --namespace %s delete configmap %s-cluster`, and try again. The tokens of Redisson's RFencedLock then begin at 1 again, unless `lock-shared-tokens` is set." $record.bootstrapped .Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- if and $record .Values.restore.claim .Values.replicas (ne (include "holdfast.restore" .) ($record.restored | default "")) }}
{{- fail (printf "Nothing would be restored, because the cluster exists. To keep it, remove restore.claim. Otherwise stop it, and delete its claims and the ConfigMap %s-cluster." $name) }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and (or $record .status.readyReplicas) (not (or $.Values.existingSecret (lookup "v1" "Secret" $.Release.Namespace $name))) }}
{{- fail (printf "The Secret %s is missing, and a new one would lock out the clients of this cluster. Create it again, or set existingSecret." $name) }}
{{- end }}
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
