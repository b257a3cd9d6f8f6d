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
        runbook_url: docs/operations/runbooks.md#ommashardnodesmissing
    - alert: OmmaCoordinatorsMissing
      expr: (count(omma_cluster_map_known{{ $selector }}) or vector(0)) < {{ include "omma.minCoordinators" . }}
      for: 10m
      labels: {severity: warning, namespace: {{ .Release.Namespace }}}
      annotations:
        summary: "Only {{ "{{ $value }}" }} of {{ include "omma.minCoordinators" . }} coordinators of {{ include "omma.fullname" . }} have metrics"
        description: The others are not scheduled, are not running, or cannot be reached by Prometheus.
        runbook_url: docs/operations/runbooks.md#ommacoordinatorsmissing
    - alert: OmmaContainerRestarted
      expr: changes(omma_process_start_time_seconds{{ $selector }}[15m]) > 0
      labels: {severity: warning}
      annotations:
        summary: "The container of {{ "{{ $labels.pod }}" }} was restarted"
        description: >-
          The process exited or was killed in the last 15 minutes. Upgrades and evictions do not trigger this alert,
          because they create new pods.
        runbook_url: docs/operations/runbooks.md#ommacontainerrestarted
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
        runbook_url: docs/operations/runbooks.md#ommabackuptooold
{{- end -}}
