{{- $models := .Values.models }}
{{- if $models.extra }}
{{- $context := dict "root" . "component" "models" "values" .Values.cli }}
# Uploads models to the cluster. The shard nodes copy them from each other, so no pod has to restart.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "omma.fullname" . }}-models
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "post-install,post-upgrade" "weight" 10) | nindent 4 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 7200
  template:
    metadata:
      {{- include "omma.podMetadata" $context | nindent 6 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "omma.podSettings" $context | nindent 6 }}
      containers:
        - name: models
          {{- include "omma.cliContainer" . | nindent 10 }}
          command: [sh, -c, {{ .Files.Get "files/hooks/models.sh" | quote }}, models.sh]
          args: {{ toJson $models.extra }}
          env:
            {{- include "omma.cliEnv" . | nindent 12 }}
          volumeMounts:
            {{- include "omma.cliMounts" . | nindent 12 }}
            {{- if $models.volume }}
            - {name: models, mountPath: /models, readOnly: true}
            {{- end }}
      volumes:
        {{- include "omma.cliVolumes" . | nindent 8 }}
        {{- with $models.volume }}
        - name: models
          {{- toYaml . | nindent 10 }}
        {{- end }}
{{- end }}
