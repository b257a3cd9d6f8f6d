{{- if .Values.readReplicas.enabled }}
{{- $pool := .Values.readReplicas }}
{{- $context := dict "root" . "component" "read-replica" "values" (include "omma.readReplicaValues" . | fromJson) }}
# A StatefulSet, although no pod keeps its data: it gives each pod a DNS name that the shard nodes' certificate covers.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "omma.readReplica" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  {{- if not $pool.autoscaling.enabled }}
  replicas: {{ $pool.replicas }}
  {{- end }}
  serviceName: {{ include "omma.peers" . }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  template:
    {{- include "omma.shardPod" $context | nindent 4 }}
{{- end }}
