{{- if .Values.networkPolicy.enabled }}
{{- $context := dict "root" . "component" "coordinator" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "omma.coordinator" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - {protocol: TCP, port: 7700}
        {{- if .Values.http.enabled }}
        - {protocol: TCP, port: 8080}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- range $component := list "cli" "models" "backup" "toolbox" }}
        - podSelector:
            matchLabels:
              {{- include "omma.selector" (dict "root" $ "component" $component) | nindent 14 }}
        {{- end }}
      {{- end }}
    {{- include "omma.metricsIngress" (dict "root" . "port" 7710) | nindent 4 }}
  egress:
    {{- include "omma.egress" . | nindent 4 }}
    {{- if and .Values.auth.jwt.issuer (not .Values.auth.jwt.jwksConfigMap) }}
    {{- include "omma.egressToUrl" .Values.auth.jwt.issuer | nindent 4 }}
    {{- end }}
{{- end }}
