{{- include "omma.checks" . -}}
{{- $values := .Values.shard -}}
{{- $context := dict "root" . "component" "shard" "values" $values -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "omma.shard" . }}
  annotations:
    omma.io/default-model: {{ include "omma.defaultModelName" . | quote }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  replicas: {{ $values.replicas }}
  serviceName: {{ include "omma.peers" . }}
  # A new cluster only forms once all nodes are running, so pods must start in parallel.
  podManagementPolicy: Parallel
  updateStrategy: {{ include "omma.updateStrategy" . }}
  minReadySeconds: {{ $values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ $values.persistence.whenDeleted }}
    whenScaled: {{ $values.persistence.whenScaled }}
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  template:
    {{- include "omma.shardPod" $context | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "omma.selector" $context | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ $values.persistence.size }}}
