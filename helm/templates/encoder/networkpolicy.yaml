{{- if and .Values.encoders.enabled .Values.networkPolicy.enabled }}
{{- $id := dict "root" . "component" "encoder" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "omma.encoder" . }}
  labels:
    {{- include "omma.labels" $id | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" $id | nindent 6 }}
  policyTypes: [Ingress, Egress]
  # Nobody calls an encoder but for its metrics.
  ingress:
    {{- include "omma.metricsIngress" (dict "root" . "port" 7711) | default "[]" | nindent 4 }}
  egress:
    {{- include "omma.egress" . | nindent 4 }}
{{- end }}
