{{- if .Values.cli.toolbox }}
{{- $id := dict "root" . "component" "toolbox" "values" .Values.cli }}
# A pod for `kubectl exec`, such as to restore a backup.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "omma.fullname" . }}-toolbox
  labels:
    {{- include "omma.labels" $id | nindent 4 }}
spec:
  replicas: 1
  # Most volumes attach to one machine at a time.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "omma.selector" $id | nindent 6 }}
  template:
    metadata:
      {{- include "omma.podMetadata" $id | nindent 6 }}
    spec:
      {{- include "omma.podWithBackups" (set $id "command" (list "sleep" "infinity")) | nindent 6 }}
{{- end }}
