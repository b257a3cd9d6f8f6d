{{/* The settings of read replicas as JSON: those of the shard nodes, with the ones in readReplicas in their place. */}}
{{- define "omma.readReplicaValues" -}}
{{- $values := deepCopy .Values.shard -}}
{{- $own := .Values.readReplicas -}}
{{- range $name := list "resources" "persistence" -}}
{{- $_ := set $values $name (mustMergeOverwrite (get $values $name | default dict) (get $own $name | default dict)) -}}
{{- end -}}
{{- range $name := list "priorityClassName" "podLabels" "podAnnotations" "nodeSelector" "tolerations" "affinity" -}}
{{- $_ := set $values $name (get $own $name) -}}
{{- end -}}
{{- $_ := set $values.gpu "enabled" false -}}
{{- set $values "key" "readReplicas" | toJson -}}
{{- end -}}
