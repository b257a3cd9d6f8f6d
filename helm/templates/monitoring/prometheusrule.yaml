{{- with .Values.monitoring.prometheusRule }}
{{- if .enabled }}
{{- $alerts := $.Files.Get "files/prometheus/alerts.yaml" }}
{{- if not $alerts }}
{{- fail "This copy of the chart has no alerts: helm/files/prometheus is a symbolic link, and its target was not packaged. Run `helm package` in a checkout of the repository, or set monitoring.prometheusRule.enabled=false." }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "omma.fullname" $ }}
  labels:
    {{- include "omma.labels" (dict "root" $ "component" "metrics") | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- toYaml (fromYaml $alerts).groups | nindent 4 }}
    {{- if $.Values.monitoring.serviceMonitor.enabled }}
    {{- include "omma.releaseAlerts" $ | nindent 4 }}
    {{- end }}
    {{- if $.Values.backup.schedule }}
    {{- include "omma.backupAlerts" $ | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
