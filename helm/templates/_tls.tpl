{{/* The DNS names of the certificates, as YAML lists. */}}

{{/* Whether the chart's CA signs the public certificate. Other issuers may not sign for localhost. */}}
{{- define "omma.usesChartCa" -}}
{{- if or (eq .Values.tls.source "generated") (and (eq .Values.tls.source "certManager") (not .Values.tls.certManager.issuer)) -}}true{{- end -}}
{{- end -}}

{{- define "omma.publicNames" -}}
{{- $names := list -}}
{{- range list (include "omma.fullname" .) (include "omma.headless" .) -}}
{{- $qualified := printf "%s.%s" . $.Release.Namespace -}}
{{- $names = concat $names (list . $qualified (printf "%s.svc" $qualified) (printf "%s.svc.cluster.local" $qualified)) -}}
{{- end -}}
{{- if include "omma.usesChartCa" . -}}{{- $names = append $names "localhost" -}}{{- end -}}
{{- toYaml (concat $names .Values.tls.extraNames | uniq) -}}
{{- end -}}

{{- define "omma.coordinatorNames" -}}
- {{ include "omma.coordinator" . }}
{{- end -}}

{{- define "omma.encoderNames" -}}
- {{ include "omma.encoder" . }}
{{- end -}}

{{/* The components that need a certificate, separated by spaces. */}}
{{- define "omma.certificateComponents" -}}public coordinator shard{{ if .Values.encoders.enabled }} encoder{{ end }}{{- end -}}

{{- define "omma.shardNames" -}}
- {{ printf "*.%s.%s.svc" (include "omma.peers" .) .Release.Namespace | quote }}
- {{ include "omma.shard" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* Whether the hook must create secrets. */}}
{{- define "omma.generatesSecrets" -}}
{{- $tls := and .Values.tls.enabled (eq .Values.tls.source "generated") -}}
{{- $keys := and .Values.auth.enabled (not .Values.auth.existingSecret) -}}
{{- if or $tls $keys }}true{{ end -}}
{{- end -}}
