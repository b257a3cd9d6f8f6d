{{/* Alerts that only the chart can have, because it knows the expected number of pods and the ServiceMonitor's labels.
     */}}
{{- define "omma.releaseAlerts" -}}
{{- $of := printf "{namespace=%q,service=%q}" .Release.Namespace (printf "%s-metrics" (include "omma.fullname" .)) -}}
- name: omma-release
  rules:
    - alert: OmmaShardNodesMissing
      expr: (count(omma_node_info{{ $of }} == 1) or vector(0)) < {{ .Values.shard.replicas }}
      for: 10m
      labels: {severity: warning, namespace: {{ .Release.Namespace }}}
      annotations:
        summary: "Only {{ "{{ $value }}" }} of {{ .Values.shard.replicas }} shard nodes of {{ include "omma.fullname" . }} have metrics"
        description: >-
          The others are not scheduled, do not run, have not joined the cluster, or cannot be reached by Prometheus.
        runbook: >-
          Run kubectl --namespace {{ .Release.Namespace }} get pods, and describe the pods that are not ready: they may
          lack resources, disks or images. If a pod runs, its log says what it waits for.
    - alert: OmmaCoordinatorsMissing
      expr: (count(omma_cluster_map_known{{ $of }}) or vector(0)) < {{ include "omma.minCoordinators" . }}
      for: 10m
      labels: {severity: warning, namespace: {{ .Release.Namespace }}}
      annotations:
        summary: "Only {{ "{{ $value }}" }} of {{ include "omma.minCoordinators" . }} coordinators of {{ include "omma.fullname" . }} have metrics"
        description: The others are not scheduled, do not run, or cannot be reached by Prometheus.
        runbook: >-
          Run kubectl --namespace {{ .Release.Namespace }} get pods, and describe the pods that are not ready.
    - alert: OmmaContainerRestarted
      expr: changes(omma_process_start_time_seconds{{ $of }}[15m]) > 0
      labels: {severity: warning}
      annotations:
        summary: "The container of {{ "{{ $labels.pod }}" }} was restarted"
        description: >-
          It ended by itself or was killed within the last 15 minutes. Upgrades and evictions are not the cause, because
          they create new pods.
        runbook: >-
          kubectl --namespace {{ .Release.Namespace }} describe pod says how it ended (OOMKilled: more memory; exit code 1: its
          log, with --previous; a failed liveness probe: a process that hung).
{{- end -}}

{{/* A CronJob that has never succeeded counts from its creation. Without metrics, nobody would notice, so that fires, too. */}}
{{- define "omma.backupAlerts" -}}
{{- $of := printf "{namespace=%q,cronjob=%q}" .Release.Namespace (include "omma.backup" .) -}}
- name: omma-backup
  rules:
    - alert: OmmaBackupTooOld
      expr: >-
        time() - (max(kube_cronjob_status_last_successful_time{{ $of }}) or max(kube_cronjob_created{{ $of }}) or vector(0))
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
