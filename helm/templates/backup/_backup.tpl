{{- define "omma.backupDestination" -}}{{ .Values.backup.bucket | default "/backups" }}{{- end -}}

{{- define "omma.checkBackup" -}}
{{- with .Values.backup -}}
{{- if or (and .bucket .existingClaim) (and .schedule (not (or .bucket .existingClaim))) -}}
{{- fail "Backups need exactly one destination: set either backup.bucket or backup.existingClaim." -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Spec of a pod with access to the API and the backups: (dict "root" . "component" NAME "values" .Values.cli "command" LIST). */}}
{{- define "omma.podWithBackups" -}}
{{- $backup := .root.Values.backup -}}
serviceAccountName: {{ include "omma.backup" .root }}
automountServiceAccountToken: false
{{ include "omma.podSettings" . }}
containers:
  - name: {{ .component }}
    {{- include "omma.cliContainer" .root | nindent 4 }}
    command: {{ concat (list "tini" "--") .command | toJson }}
    env:
      {{- include "omma.cliEnvWithKey" (dict "root" .root "key" (ternary "backup" "admin" (eq .component "backup"))) | nindent 6 }}
      {{- with $backup.endpoint }}
      {{- $scheme := $backup.bucket | default "s3" | trunc 2 }}
      - {name: {{ get (dict "s3" "AWS_ENDPOINT_URL_S3" "gs" "GOOGLE_BASE_URL" "az" "AZURE_STORAGE_ENDPOINT") $scheme }}, value: {{ . | quote }}}
      {{- if hasPrefix "http://" . }}
      - {name: {{ get (dict "s3" "AWS" "gs" "GOOGLE" "az" "AZURE") $scheme }}_ALLOW_HTTP, value: "true"}
      {{- end }}
      {{- end }}
    {{- with $backup.existingSecret }}
    envFrom:
      - secretRef: {name: {{ . }}}
    {{- end }}
    volumeMounts:
      {{- include "omma.cliMounts" .root | nindent 6 }}
      {{- if $backup.existingClaim }}
      - {name: backups, mountPath: /backups}
      {{- end }}
volumes:
  {{- include "omma.cliVolumes" .root | nindent 2 }}
  {{- with $backup.existingClaim }}
  - name: backups
    persistentVolumeClaim: {claimName: {{ . }}}
  {{- end }}
{{- end -}}
