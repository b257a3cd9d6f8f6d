# The servers do not use the Kubernetes API: this account has no permissions, and its token is not mounted.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "omma.fullname" . }}
  labels:
    {{- include "omma.labels" (dict "root" .) | nindent 4 }}
  {{- with .Values.serviceAccountAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
