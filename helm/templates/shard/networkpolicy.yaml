{{- if .Values.networkPolicy.enabled }}
{{- $components := include "omma.shardComponents" . | splitList " " }}
{{- range $components }}
{{- $context := dict "root" $ "component" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include (ternary "omma.shard" "omma.readReplica" (eq . "shard")) $ }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Only Omma's servers may use the port for Raft and internal calls.
    - ports: [{protocol: TCP, port: 7701}]
      from:
        {{- range $component := concat $components (list "coordinator") (ternary (list "encoder") list $.Values.encoders.enabled) }}
        - podSelector:
            matchLabels:
              {{- include "omma.selector" (dict "root" $ "component" $component) | nindent 14 }}
        {{- end }}
    {{- include "omma.metricsIngress" (dict "root" $ "port" 7711) | nindent 4 }}
  egress:
    {{- include "omma.egress" $ | nindent 4 }}
    {{- if include "omma.fetchesDefaultModel" $ }}
    {{- include "omma.egressToUrl" $.Values.models.hub | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
