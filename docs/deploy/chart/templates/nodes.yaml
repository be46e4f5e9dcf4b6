# `kubectl drain` takes one node at a time. `maxUnavailable` would overlook members whose pods were scaled away.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
spec:
  minAvailable: {{ max 0 (sub .Values.replicas 1) }}
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
---
# Empty files for the keys that the Secret has only during a rotation. The checksum tells the Jobs which version of
# the StatefulSet is applied.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-defaults") | nindent 2 }}
data:
  password-alternate: ""
  cluster-secret-alternate: ""
  checksum: {{ include "holdfast.nodes" . | sha256sum | quote }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
{{ include "holdfast.nodes" . }}

{{- define "holdfast.nodes" -}}
{{- $name := include "holdfast.name" . -}}
{{- $selector := include "holdfast.selector" . | fromYaml -}}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled -}}
{{- $limit := div (include "holdfast.bytes" .Values.resources.limits.memory) 1048576 -}}
{{- $volume := div (include "holdfast.bytes" .Values.storage.size) 1048576 -}}
{{- /* The most data that the sizing guide allows for the memory, and for the volume. */ -}}
{{- $fitsMemory := sub (div (mul $limit 3) 4) 32 -}}
{{- $fitsVolume := max (div (sub $volume 500) 9) 16 -}}
{{- /* An installed release keeps a higher value, because its data may need it, and its claims may have been enlarged. */ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- range (first .spec.template.spec.containers).env -}}
{{- if and (eq .name "HOLDFAST_MAXMEMORY") (regexMatch "^[0-9]+mb$" (toString .value)) -}}
{{- $fitsVolume = max $fitsVolume (trimSuffix "mb" .value | atoi) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $derived := dict "maxmemory" (printf "%dmb" (min $fitsMemory $fitsVolume)) "maxmemory-clients" (printf "%dmb" (div $limit 10)) "cluster-rejoin" true -}}
{{- with .Values.cacheNames -}}
{{- $derived = merge $derived (dict "cache-names" . "maxmemory-policy" "allkeys-lru") -}}
{{- end -}}
spec:
  serviceName: {{ $name }}-nodes
  # Do not use `kubectl scale`: it adds and removes no member.
  replicas: {{ .Values.replicas }}
  # No pod can become ready alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "holdfast.labels" (list . $selector .Values.podLabels) | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      # For the wait in `preStop`. The node itself ends within five seconds.
      terminationGracePeriodSeconds: 300
      {{- include "holdfast.pod" . | nindent 6 }}
      {{- $affinity := .Values.affinity | default dict | deepCopy }}
      {{- if not .Values.allowSameMachine }}
      # Never two nodes on one machine, not even during a drain: nothing would move the pod back.
      {{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
      {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
      {{- $rules := append (dig "podAntiAffinity" $required list $affinity) $rule }}
      {{- $affinity = mergeOverwrite $affinity (dict "podAntiAffinity" (dict $required $rules)) }}
      {{- end }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range compact (list "topology.kubernetes.io/zone" (ternary "kubernetes.io/hostname" "" .Values.allowSameMachine)) }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "holdfast.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: holdfast
          command:
            {{- include "holdfast.script" (list . "start") | nindent 12 }}
            # The name of the script. Any `args` follow, and go to the server.
            - start
          {{- include "holdfast.container" . | nindent 10 }}
          env:
            {{- include "holdfast.domain" . | nindent 12 }}
            - name: SERVICE_URL
              value: {{ include "holdfast.scheme" . }}://{{ $name }}
            {{- if .Values.restore.claim }}
            - name: RESTORE_URL
              value: $(SERVICE_URL)-restore
            {{- include "holdfast.recorded" (list . "bootstrapped") | nindent 12 }}
            {{- end }}
            - name: HOLDFAST_CLUSTER_NODES
              value: {{ include "holdfast.members" . }}
            # A pod keeps its name, but not its IP address.
            - name: HOLDFAST_CLUSTER_ANNOUNCE_IP
              value: $(POD).$(DOMAIN)
            # Empty nodes form a new cluster only after `holdfast members bootstrap`.
            - name: HOLDFAST_CLUSTER_BOOTSTRAP
              value: "no"
            {{- include "holdfast.login" (list . (ternary "localhost" "127.0.0.1" .Values.tls.enabled)) | nindent 12 }}
            - name: HOLDFAST_REQUIREPASS_ALTERNATE_FILE
              value: /etc/holdfast/secrets/password-alternate
            - name: HOLDFAST_MASTERAUTH_FILE
              value: /etc/holdfast/secrets/cluster-secret
            - name: HOLDFAST_MASTERAUTH_ALTERNATE_FILE
              value: /etc/holdfast/secrets/cluster-secret-alternate
            {{- if .Values.tls.enabled }}
            {{- include "holdfast.tlsOptions" . | nindent 12 }}
            - { name: HOLDFAST_TLS_CLUSTER, value: "yes" }
            {{- end }}
            {{- range $option, $value := .Values.config }}
            {{- $_ := set $derived $option $value }}
            {{- end }}
            {{- range $option, $value := $derived }}
            - name: HOLDFAST_{{ $option | upper | replace "-" "_" }}
              {{- if kindIs "bool" $value }}
              value: {{ ternary "yes" "no" $value | quote }}
              {{- else if kindIs "string" $value }}
              value: {{ $value | default `""` | quote }}
              {{- else }}
              value: {{ int64 $value | quote }}
              {{- end }}
            {{- end }}
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: http, containerPort: 9121 }
            - { name: cluster, containerPort: 16379 }
            - { name: sentinel, containerPort: 26379 }
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Never /readyz or PING: both fail without a majority, and a restart does not repair that.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # A restarted node is ready when it has caught up, and only then does an update stop the next one.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command:
                  {{- include "holdfast.script" (list . "pre-stop") | nindent 18 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
      volumes:
        - name: secrets
          projected:
            # 0440 in octal.
            defaultMode: 288
            # A key of the Secret replaces the empty file of the same name.
            sources:
              - configMap: { name: {{ $name }}-defaults }
              - secret: { name: {{ include "holdfast.secret" . }} }
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: { secretName: {{ include "holdfast.tlsSecret" . }}, defaultMode: 288 }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
{{- end }}
