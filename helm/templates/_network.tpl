{{/* Rules for several NetworkPolicies. */}}

{{/* Lets monitoring read metrics: (dict "root" . "port" 7710). */}}
{{- define "omma.metricsIngress" -}}
{{- /* Without this condition, an empty list would allow everybody. */ -}}
{{- if .root.Values.networkPolicy.metrics -}}
- ports: [{protocol: TCP, port: {{ .port }}}]
  from:
    {{- toYaml .root.Values.networkPolicy.metrics | nindent 4 }}
{{- end -}}
{{- end -}}

{{/* Policies apply to the port of the DNS pods, not that of their Service. On OpenShift, it is 5353. */}}
{{- define "omma.egressToDns" -}}
- ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}, {protocol: UDP, port: 5353}, {protocol: TCP, port: 5353}]
{{- end -}}

{{/* The components that listen on the shard nodes' port, separated by spaces. */}}
{{- define "omma.shardComponents" -}}shard{{ if .Values.readReplicas.enabled }} read-replica{{ end }}{{- end -}}

{{/* Egress to DNS and to the pods of components, separated by spaces: (dict "root" . "component" "shard" "ports" (list 7701)). */}}
{{- define "omma.egressTo" -}}
{{ include "omma.egressToDns" . }}
- ports:
    {{- range .ports }}
    - {protocol: TCP, port: {{ . }}}
    {{- end }}
  to:
    {{- range splitList " " .component }}
    - podSelector:
        matchLabels:
          {{- include "omma.selector" (dict "root" $.root "component" .) | nindent 10 }}
    {{- end }}
{{- end -}}

{{/* Egress of servers: DNS, shard nodes and the trace collector. */}}
{{- define "omma.egress" -}}
{{ include "omma.egressTo" (dict "root" . "component" (include "omma.shardComponents" .) "ports" (list 7701)) }}
{{- with .Values.telemetry.otlpEndpoint }}
{{ include "omma.egressToUrl" . }}
{{- end }}
{{- with .Values.networkPolicy.extraEgress }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Allows egress to a URL's port, or to 443 if the URL is empty. NetworkPolicies cannot match host names. */}}
{{- define "omma.egressToUrl" -}}
{{- $port := (urlParse .).host | regexFind ":[0-9]+$" | trimPrefix ":" -}}
- ports: [{protocol: TCP, port: {{ $port | default (ternary 80 443 (hasPrefix "http:" .)) }}}]
{{- end -}}
