{{- if .Values.cli.toolbox }}
{{- $context := dict "root" . "component" "toolbox" "values" .Values.cli }}
# A pod for `kubectl exec`, such as to restore a backup.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "omma.fullname" . }}-toolbox
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  replicas: 1
  # Most volumes attach to one machine at a time.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  template:
    metadata:
      {{- include "omma.podMetadata" $context | nindent 6 }}
    spec:
      {{- include "omma.podWithBackups" (set $context "command" (list "sleep" "infinity")) | nindent 6 }}
{{- end }}
