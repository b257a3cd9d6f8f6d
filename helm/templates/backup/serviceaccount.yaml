{{- if or .Values.backup.schedule .Values.cli.toolbox }}
# A separate ServiceAccount, so that the servers have no access to the bucket.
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
