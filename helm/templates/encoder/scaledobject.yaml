{{- with .Values.encoders.autoscaling }}
{{- if and $.Values.encoders.enabled .prometheus }}
{{- if not $.Values.monitoring.serviceMonitor.enabled }}
{{- fail "encoders.autoscaling reads the metrics that monitoring.serviceMonitor collects: enable that, too." }}
{{- end }}
{{- $selector := printf "namespace=%q,service=%q" $.Release.Namespace (printf "%s-metrics" (include "omma.fullname" $)) }}
# Uses KEDA, because a HorizontalPodAutoscaler cannot scale to zero.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ include "omma.encoder" $ }}
  labels:
    {{- include "omma.labels" (dict "root" $ "component" "encoder") | nindent 4 }}
spec:
  scaleTargetRef: {name: {{ include "omma.encoder" $ }}}
  minReplicaCount: 0
  maxReplicaCount: {{ .maxReplicas }}
  cooldownPeriod: {{ int .idleSeconds }}
  triggers:
    # Each shard node reports the jobs of the whole cluster.
    - type: prometheus
      metadata:
        serverAddress: {{ .prometheus | quote }}
        query: {{ printf "max(omma_job_remaining_images{%s,kind=\"backfill\"})" $selector | quote }}
        threshold: {{ int .jobImagesPerPod | quote }}
        activationThreshold: {{ div .jobImagesPerPod 100 | quote }}
    - type: prometheus
      metadata:
        serverAddress: {{ .prometheus | quote }}
        query: {{ printf "sum(avg_over_time(omma_queue_length{%s,queue=\"encoder\"}[2m]))" $selector | quote }}
        threshold: {{ int .imagesPerPod | quote }}
        activationThreshold: {{ div .imagesPerPod 10 | quote }}
{{- end }}
{{- end }}
