{{- if .Values.shard.podDisruptionBudget.enabled }}
{{- $context := dict "root" . "component" "shard" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "omma.shard" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.shard.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
{{- end }}
