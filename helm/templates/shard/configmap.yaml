apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "omma.peers" . }}
  labels:
    {{- include "omma.labels" (dict "root" . "component" "shard") | nindent 4 }}
data:
  {{- $peers := list }}
  {{- range $ordinal := until (int .Values.shard.replicas) }}
  {{- $peers = append $peers (include "omma.shardAddress" (dict "root" $ "ordinal" $ordinal)) }}
  {{- end }}
  peers: {{ join "," $peers | quote }}
  groups: {{ .Values.cluster.groups | quote }}
  replication: {{ .Values.cluster.replication | quote }}
