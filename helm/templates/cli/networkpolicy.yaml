{{- if .Values.networkPolicy.enabled }}
{{- /* The URLs outside the release that each component needs. */}}
{{- $store := ternary list (list .Values.backup.endpoint) (empty .Values.backup.bucket) }}
{{- $needs := dict "cli" list }}
{{- if .Values.models.extra }}{{ $_ := set $needs "models" (list .Values.models.hub) }}{{ end }}
{{- if .Values.backup.schedule }}{{ $_ := set $needs "backup" $store }}{{ end }}
{{- if .Values.cli.toolbox }}{{ $_ := set $needs "toolbox" $store }}{{ end }}
{{- range $component, $urls := $needs }}
{{- $id := dict "root" $ "component" $component }}
---
# Lets pods with the command line use the API, also in a namespace that denies all traffic. Nobody may connect to them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "omma.fullname" $ }}-{{ $component }}
  labels:
    {{- include "omma.labels" $id | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" $id | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress:
    {{- include "omma.egressTo" (dict "root" $ "component" "coordinator" "ports" (list 7700 8080)) | nindent 4 }}
    {{- range $urls }}
    {{- include "omma.egressToUrl" . | nindent 4 }}
    {{- end }}
    {{- with $.Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
