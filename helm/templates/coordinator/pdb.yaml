{{- $values := .Values.coordinator -}}
{{- if and $values.podDisruptionBudget.enabled (gt (int (include "omma.minCoordinators" .)) 1) }}
{{- $context := dict "root" . "component" "coordinator" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "omma.coordinator" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  maxUnavailable: {{ $values.podDisruptionBudget.maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
{{- end }}
