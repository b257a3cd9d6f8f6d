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
{{- $groups := (fromYaml $alerts).groups }}
{{- if $.Values.monitoring.serviceMonitor.enabled }}
{{- $groups = concat $groups (include "omma.releaseAlerts" $ | fromYamlArray) }}
{{- end }}
{{- if $.Values.backup.schedule }}
{{- $groups = concat $groups (include "omma.backupAlerts" $ | fromYamlArray) }}
{{- end }}
{{- with $base := trimSuffix "/" .runbookBaseUrl }}
{{- range $groups }}
{{- range .rules }}
{{- $_ := set .annotations "runbook_url" (printf "%s/%s" $base .annotations.runbook_url) }}
{{- end }}
{{- end }}
{{- end }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
