{{- if or .Values.backup.schedule .Values.cli.toolbox }}
# An account of its own, so that the servers get no access to the bucket.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "omma.backup" . }}
  labels:
    {{- include "omma.labels" (dict "root" . "component" "backup") | nindent 4 }}
  {{- with .Values.backup.serviceAccountAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
