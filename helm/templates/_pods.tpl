{{/* Settings that several pods share. */}}

{{/* Labels and annotations of a pod: (dict "root" . "component" "shard" "values" .Values.shard). */}}
{{- define "omma.podMetadata" -}}
{{- $labels := include "omma.selector" . | fromYaml -}}
{{- if has .component (list "coordinator" "shard" "read-replica" "encoder") -}}{{- $_ := set $labels "omma.io/metrics" "true" -}}{{- end -}}
labels:
  {{- merge $labels (.values.podLabels | default dict) .root.Values.commonLabels | toYaml | nindent 2 }}
{{- with .values.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The part of the spec that all pods have: (dict "root" . "values" .Values.shard), and optionally more "tolerations". */}}
{{- define "omma.podSettings" -}}
enableServiceLinks: false
securityContext:
  {{- include "omma.podSecurity" .root | nindent 2 }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- with .values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with concat (.values.tolerations | default list) (.tolerations | default list) }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "omma.podSecurity" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $context = mergeOverwrite $context (.Values.podSecurityContext | default dict) -}}
{{- /* OpenShift rejects user and group IDs outside the namespace's range. */ -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- $context = omit $context "runAsUser" "runAsGroup" "fsGroup" -}}
{{- end -}}
{{- toYaml $context -}}
{{- end -}}

{{- define "omma.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}

{{/* Spreads the pods of a server: (dict "root" . "component" "shard" "values" .Values.shard). */}}
{{- define "omma.scheduling" -}}
{{- $selector := include "omma.selector" . -}}
{{- /* The chart's rule is added to the user's affinity, so that a node affinity cannot turn it off by accident. */ -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $selector)) -}}
{{- $mode := ternary (.values.antiAffinity | default "required") "preferred" (eq .component "shard") -}}
{{- if eq $mode "preferred" -}}{{- $term = dict "weight" 100 "podAffinityTerm" $term -}}{{- end -}}
{{- $key := printf "%sDuringSchedulingIgnoredDuringExecution" $mode -}}
{{- $affinity := deepCopy (.values.affinity | default dict) -}}
{{- $rules := $affinity.podAntiAffinity | default dict -}}
{{- $_ := set $rules $key (append (get $rules $key | default list) $term) -}}
affinity:
  {{- set $affinity "podAntiAffinity" $rules | toYaml | nindent 2 }}
{{- if .root.Values.zoneSpread.enabled }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: {{ .root.Values.zoneSpread.topologyKey }}
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- $selector | nindent 8 }}
{{- end }}
{{- end -}}

{{/* Probes; docs/operations/monitoring.md explains them: (dict "startup" SECONDS). */}}
{{- define "omma.probes" -}}
startupProbe:
  httpGet: {path: /startupz, port: admin}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: {{ div (int .startup) 2 }}
livenessProbe:
  httpGet: {path: /livez, port: admin}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: admin}
  periodSeconds: 3
  timeoutSeconds: 3
  failureThreshold: 2
{{- end -}}

{{/* Environment variables of both servers: (dict "root" . "component" "shard" "values" .Values.shard). */}}
{{- define "omma.env" -}}
{{- $tls := .root.Values.tls -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- if not (include "omma.isOverridden" (dict "values" .values "env" "OTEL_RESOURCE_ATTRIBUTES")) }}
- name: OTEL_RESOURCE_ATTRIBUTES
  value: service.instance.id=$(POD_NAME)
{{- end }}
- name: OMMA_TRACE_SAMPLE
  value: {{ .root.Values.telemetry.traceSample | quote }}
{{- with .root.Values.telemetry.log }}
- name: OMMA_LOG
  value: {{ . | quote }}
{{- end }}
{{- if .root.Values.monitoring.names }}
- name: OMMA_METRICS_NAMES
  value: everyone
{{- end }}
{{- if $tls.enabled }}
- name: OMMA_PEER_TLS_CERT
  value: /etc/omma/tls-peer/tls.crt
- name: OMMA_PEER_TLS_KEY
  value: /etc/omma/tls-peer/tls.key
- name: OMMA_PEER_TLS_CA
  value: /etc/omma/tls-peer/ca.crt
{{- else }}
- name: OMMA_INSECURE_PLAINTEXT
  value: "true"
{{- end }}
{{- end -}}

{{/* Flags of both servers. */}}
{{- define "omma.args" -}}
{{- if .Values.telemetry.logJson -}}
- --log-json
{{- end }}
{{- with .Values.telemetry.otlpEndpoint }}
- --otlp-endpoint={{ . }}
{{- end }}
{{- end -}}
