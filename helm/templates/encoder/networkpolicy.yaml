{{- if and .Values.encoders.enabled .Values.networkPolicy.enabled }}
{{- $context := dict "root" . "component" "encoder" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "omma.encoder" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  policyTypes: [Ingress, Egress]
  # Encoder nodes only accept connections for metrics.
  ingress:
    {{- include "omma.metricsIngress" (dict "root" . "port" 7711) | default "[]" | nindent 4 }}
  egress:
    {{- include "omma.egress" . | nindent 4 }}
{{- end }}
