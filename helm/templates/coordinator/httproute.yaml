{{- $http := .Values.http }}
{{- if $http.route.parentRefs }}
{{- $name := include "omma.fullname" . }}
{{- $labels := include "omma.labels" (dict "root" . "component" "coordinator") }}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  parentRefs:
    {{- toYaml $http.route.parentRefs | nindent 4 }}
  hostnames: {{ toJson $http.hosts }}
  rules:
    - backendRefs: [{name: {{ $name }}, port: {{ $http.port }}}]
{{- if .Values.tls.enabled }}
---
# The gateway connects to the coordinators with TLS, and verifies their certificate.
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  targetRefs: [{group: "", kind: Service, name: {{ $name }}, sectionName: https}]
  validation:
    hostname: {{ include "omma.serviceName" . }}
    caCertificateRefs:
      {{- with $http.route.caConfigMap }}
      - {group: "", kind: ConfigMap, name: {{ . }}}
      {{- else }}
      - {group: "", kind: Secret, name: {{ include "omma.tlsSecret" (dict "root" . "name" "public") }}}
      {{- end }}
{{- end }}
{{- end }}
