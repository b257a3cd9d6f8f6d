{{/* Alerts that depend on the release's replica counts and ServiceMonitor labels. */}}
{{- define "omma.releaseAlerts" -}}
{{- $selector := printf "{namespace=%q,service=%q}" .Release.Namespace (printf "%s-metrics" (include "omma.fullname" .)) -}}
- name: omma-release
  rules:
    - alert: OmmaShardNodesMissing
      expr: (count(omma_node_info{{ $selector }} == 1) or vector(0)) < {{ .Values.shard.replicas }}
      for: 10m
      labels: {severity: warning, namespace: {{ .Release.Namespace }}}
      annotations:
        summary: "Only {{ "{{ $value }}" }} of {{ .Values.shard.replicas }} shard nodes of {{ include "omma.fullname" . }} have metrics"
        description: >-
          The others are not scheduled, are not running, have not joined the cluster, or cannot be reached by Prometheus.
        runbook: >-
          Run kubectl --namespace {{ .Release.Namespace }} get pods, and describe the pods that are not ready: they may
          lack resources, disks or images. If a pod is running, its log shows what it is waiting for.
    - alert: OmmaCoordinatorsMissing
      expr: (count(omma_cluster_map_known{{ $selector }}) or vector(0)) < {{ include "omma.minCoordinators" . }}
      for: 10m
      labels: {severity: warning, namespace: {{ .Release.Namespace }}}
      annotations:
        summary: "Only {{ "{{ $value }}" }} of {{ include "omma.minCoordinators" . }} coordinators of {{ include "omma.fullname" . }} have metrics"
        description: The others are not scheduled, are not running, or cannot be reached by Prometheus.
        runbook: >-
          Run kubectl --namespace {{ .Release.Namespace }} get pods, and describe the pods that are not ready.
    - alert: OmmaContainerRestarted
      expr: changes(omma_process_start_time_seconds{{ $selector }}[15m]) > 0
      labels: {severity: warning}
      annotations:
        summary: "The container of {{ "{{ $labels.pod }}" }} was restarted"
        description: >-
          The process exited or was killed in the last 15 minutes. Upgrades and evictions do not trigger this alert,
          because they create new pods.
        runbook: >-
          Run kubectl --namespace {{ .Release.Namespace }} describe pod to see the reason. For OOMKilled, add memory.
          For exit code 1, read the log with --previous. A failed liveness probe means that the process hung.
{{- end -}}

{{/*
If the CronJob has never succeeded, its creation time is used. The alert also fires if the metrics are missing.
*/}}
{{- define "omma.backupAlerts" -}}
{{- $selector := printf "{namespace=%q,cronjob=%q}" .Release.Namespace (include "omma.backup" .) -}}
- name: omma-backup
  rules:
    - alert: OmmaBackupTooOld
      expr: >-
        time() - (max(kube_cronjob_status_last_successful_time{{ $selector }}) or max(kube_cronjob_created{{ $selector }}) or vector(0))
        > {{ .Values.backup.maxAgeHours }} * 3600
      for: 15m
      labels: {severity: warning, namespace: {{ .Release.Namespace }}, cronjob: {{ include "omma.backup" . }}}
      annotations:
        summary: No backup of {{ include "omma.fullname" . }} has finished for {{ .Values.backup.maxAgeHours }} hours
        description: Its jobs fail or do not start, or Prometheus has no metrics of the CronJob from kube-state-metrics.
        runbook: >-
          Run kubectl --namespace {{ .Release.Namespace }} describe cronjob {{ include "omma.backup" . }}, and read the log of
          its last job. Older backups are kept until a new one has finished.
{{- end -}}
