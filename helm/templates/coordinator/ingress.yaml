{{- $http := .Values.http }}
{{- if $http.ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "omma.fullname" . }}
  labels:
    {{- include "omma.labels" (dict "root" . "component" "coordinator") | nindent 4 }}
  {{- with $http.ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $http.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  tls:
    - hosts: {{ toJson $http.hosts }}
      {{- with $http.ingress.tlsSecret }}
      secretName: {{ . }}
      {{- end }}
  rules:
    {{- range $http.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ include "omma.fullname" $ }}, port: {name: {{ include "omma.scheme" $ }}}}
    {{- end }}
{{- end }}
