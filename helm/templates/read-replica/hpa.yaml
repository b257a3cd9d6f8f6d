{{- with .Values.readReplicas.autoscaling }}
{{- if and $.Values.readReplicas.enabled .enabled }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "omma.readReplica" $ }}
  labels:
    {{- include "omma.labels" (dict "root" $ "component" "read-replica") | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: {{ include "omma.readReplica" $ }}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .targetCPUPercent }}}
  # Each new pod copies all data, so add few at a time, and keep them through short lulls.
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 60
      policies: [{type: Pods, value: 2, periodSeconds: 120}]
    scaleDown:
      stabilizationWindowSeconds: 900
{{- end }}
{{- end }}
