{{- $backup := .Values.backup }}
{{- if $backup.schedule }}
{{- $context := dict "root" . "component" "backup" "values" .Values.cli }}
{{- $command := list "omma" "backup" "--all" "--to" (include "omma.backupDestination" .) "--keep" (int $backup.keep | toString) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "omma.backup" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels:
        {{- include "omma.labels" $context | nindent 8 }}
    spec:
      backoffLimit: 3
      # A stuck Job would block all later backups.
      activeDeadlineSeconds: {{ mul $backup.maxAgeHours 3600 }}
      template:
        metadata:
          {{- include "omma.podMetadata" $context | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- if and $backup.existingClaim .Values.cli.toolbox }}
          # The toolbox has mounted the volume, and most volumes attach to one machine at a time.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels:
                      {{- include "omma.selector" (dict "root" . "component" "toolbox") | nindent 22 }}
          {{- end }}
          {{- include "omma.podWithBackups" (set $context "command" $command) | nindent 10 }}
{{- end }}
