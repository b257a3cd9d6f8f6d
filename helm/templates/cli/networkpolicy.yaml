{{- if .Values.networkPolicy.enabled }}
{{- /* The URLs outside the release that each component needs. */}}
{{- $store := ternary list (list .Values.backup.endpoint) (empty .Values.backup.bucket) }}
{{- $externalUrls := dict "cli" list }}
{{- if .Values.models.extra }}{{ $_ := set $externalUrls "models" (list .Values.models.hub) }}{{ end }}
{{- if .Values.backup.schedule }}{{ $_ := set $externalUrls "backup" $store }}{{ end }}
{{- if .Values.cli.toolbox }}{{ $_ := set $externalUrls "toolbox" $store }}{{ end }}
{{- range $component, $urls := $externalUrls }}
{{- $context := dict "root" $ "component" $component }}
---
# Allows CLI pods to reach the API, even in a default-deny namespace. Denies all ingress.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "omma.fullname" $ }}-{{ $component }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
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
