{{- $context := dict "root" . "component" "coordinator" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "omma.fullname" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  {{- with .Values.coordinator.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.coordinator.service.type }}
  selector:
    {{- include "omma.selector" $context | nindent 4 }}
  ports:
    - name: grpc
      port: {{ .Values.coordinator.service.port }}
      targetPort: grpc
      appProtocol: {{ ternary "https" "kubernetes.io/h2c" .Values.tls.enabled }}
    {{- if .Values.http.enabled }}
    - name: {{ include "omma.scheme" . }}
      port: {{ .Values.http.port }}
      targetPort: http
      appProtocol: {{ include "omma.scheme" . }}
    {{- end }}
---
# Resolves to the address of every ready coordinator, for gRPC clients that balance their requests themselves.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "omma.headless" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  clusterIP: None
  selector:
    {{- include "omma.selector" $context | nindent 4 }}
  ports:
    # Clients connect directly to the pods, so coordinator.service.port does not apply.
    - name: grpc
      port: 7700
      targetPort: grpc
      appProtocol: {{ ternary "https" "kubernetes.io/h2c" .Values.tls.enabled }}
