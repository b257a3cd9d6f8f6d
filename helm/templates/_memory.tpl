{{/* Memory of shard pods. */}}

{{/* The value of --memory-limit-mib: half of the pod's memory limit, because indexes and unindexed images need the
     rest. Empty if there is no limit, or if the user sets the flag. The downward API only knows the whole limit.
     Takes (dict "values" .Values.shard). */}}
{{- define "omma.shardMemoryMib" -}}
{{- $shard := .values -}}
{{- $key := $shard.key | default "shard" -}}
{{- $limit := dig "limits" "memory" "" ($shard.resources | default dict) -}}
{{- if and $limit (not (include "omma.isOverridden" (dict "values" $shard "env" "OMMA_MEMORY_LIMIT_MIB" "flag" "--memory-limit-mib"))) -}}
{{- $mib := include "omma.mebibytes" $limit | int64 -}}
{{- if lt $mib 1024 -}}
{{- fail (printf "%s.resources.limits.memory (%v) is below 1Gi. Half of it is for the index, and half for images, caches and the process, which need at least 512Mi. Raise the limit, or set --memory-limit-mib in shard.extraArgs." $key $limit) -}}
{{- end -}}
{{- /* Of this half, 5/8 is for images and 1/16 for responses. The two caches may use 1/6 together. */ -}}
{{- $cache := int64 $shard.cacheMib -}}
{{- if gt (mul $cache 24) $mib -}}
{{- fail (printf "shard.cacheMib (%d, for each cache) leaves too little of %s.resources.limits.memory (%v) for images and the index: at most %d, or 0." $cache $key $limit (div $mib 24)) -}}
{{- end -}}
{{- div $mib 2 -}}
{{- end -}}
{{- end -}}

{{/* Converts a Kubernetes quantity to MiB, rounded down. */}}
{{- define "omma.mebibytes" -}}
{{- $text := . -}}
{{- if not (kindIs "string" .) -}}{{- $text = printf "%.0f" (float64 .) -}}{{- end -}}
{{- if not (regexMatch "^[0-9]+([.][0-9]+)?([KMGTP]i|[kMGTP])?$" $text) -}}
{{- fail (printf "%v is not a valid quantity of memory, such as 4Gi or 500Mi." .) -}}
{{- end -}}
{{- $number := regexFind "^[0-9.]+" $text | float64 -}}
{{- $unit := regexFind "[a-zA-Z]+$" $text -}}
{{- $bytes := dict "" 1.0 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024.0 "Mi" 1048576.0 "Gi" 1073741824.0 "Ti" 1099511627776.0 "Pi" 1125899906842624.0 -}}
{{- divf (mulf $number (get $bytes $unit)) 1048576.0 | floor | int64 -}}
{{- end -}}
