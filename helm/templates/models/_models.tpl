{{/* Whether shard pods download the default model. */}}
{{- define "omma.fetchesDefaultModel" -}}
{{- if hasKey (.Files.Get "files/models.yaml" | fromYaml) .Values.models.default -}}true{{- end -}}
{{- end -}}

{{/* The value of --model. A download is kept on the pod's disk, so that a restart does not depend on the hub. */}}
{{- define "omma.defaultModel" -}}
{{- if include "omma.fetchesDefaultModel" . -}}/var/lib/omma/default-model/{{- end -}}
{{- .Values.models.default -}}
{{- end -}}

{{/* The init container of shard pods. It downloads the default model, or verifies it and replaces it if damaged. */}}
{{- define "omma.fetchDefaultModel" -}}
- name: fetch-model
  {{- include "omma.cliContainer" . | nindent 2 }}
  command: [tini, -g, --, sh, -c]
  args:
    - omma model get "$MODEL" --to "$FOLDER" || { rm -rf "$FOLDER" && omma model get "$MODEL" --to "$FOLDER"; }
  env:
    - {name: MODEL, value: {{ .Values.models.default | quote }}}
    - {name: FOLDER, value: {{ include "omma.defaultModel" . | quote }}}
    {{- include "omma.cliBaseEnv" . | nindent 4 }}
  volumeMounts:
    - {name: data, mountPath: /var/lib/omma}
    - {name: tmp, mountPath: /tmp}
    {{- if .Values.cli.caConfigMap }}
    - {name: authorities, mountPath: /etc/omma/authorities, readOnly: true}
    {{- end }}
{{- end -}}

{{- define "omma.checkModels" -}}
{{- $models := .Values.models -}}
{{- $known := .Files.Get "files/models.yaml" | fromYaml -}}
{{- $names := concat (keys $known | sortAlpha) (list "efficientnet-lite0" "efficientnet-lite0-512") -}}
{{- $all := prepend $models.extra $models.default | compact | uniq -}}
{{- range $all -}}
{{- if hasPrefix "/models/" . -}}
{{- if not $models.volume -}}{{- fail (printf "The model %s needs models.volume." .) -}}{{- end -}}
{{- /* Pods that fetch a repository at different times could get different weights, so it cannot be the default. */ -}}
{{- else if not (or (has . $names) (and (contains "/" .) (ne . $models.default))) -}}
{{- fail (printf "The chart does not know the model %s. Name one of %s, or /models/FOLDER of models.volume. models.extra also takes repositories, as OWNER/NAME." . (join ", " $names)) -}}
{{- end -}}
{{- end -}}
{{- include "omma.checkModelMemory" (dict "root" . "values" .Values.shard "models" $all "known" $known) -}}
{{- if .Values.readReplicas.enabled -}}
{{- include "omma.checkModelMemory" (dict "root" . "values" (include "omma.readReplicaValues" . | fromJson) "models" $all "known" $known) -}}
{{- end -}}
{{- include "omma.checkModelDisk" (dict "root" . "models" $all "known" $known) -}}
{{- include "omma.checkDefaultModel" . -}}
{{- end -}}

{{/*
A pod whose default model differs from the running pods' would never become ready. Only its location may change.
*/}}
{{- define "omma.checkDefaultModel" -}}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "omma.shard" .) -}}
{{- $current := dig "metadata" "annotations" "omma.io/default-model" "" $statefulSet -}}
{{- $desired := include "omma.defaultModelName" . -}}
{{- if and $current (dig "status" "readyReplicas" 0 $statefulSet) (ne $current $desired) -}}
{{- fail (printf "models.default cannot change from %s to %s. Add other models to models.extra. If you have not changed it, look for a second `models:` in your values, which replaces the first." $current $desired) -}}
{{- end -}}
{{- end -}}

{{- define "omma.defaultModelName" -}}{{ .Values.models.default | default "efficientnet-lite0" | base }}{{- end -}}

{{/* A node gives its models half of --memory-limit-mib, which is a quarter of the pod's limit unless the user sets the flag. */}}
{{- define "omma.checkModelMemory" -}}
{{- $shard := .values -}}
{{- $precision := include "omma.overrideValue" (dict "values" $shard "env" "OMMA_MODEL_PRECISION" "flag" "--model-precision") | default (ternary "float" "int8" $shard.gpu.enabled) -}}
{{- if and $shard.gpu.enabled (eq $precision "float") -}}{{- $precision = "gpu" -}}{{- end -}}
{{- $needed := 0 -}}
{{- range .models -}}
{{- $mib := dig (base .) $precision 0 $.known -}}
{{- /* As the default, the built-in model is part of the process's overhead. Otherwise, a node reserves this much. */ -}}
{{- if and (hasPrefix "efficientnet-lite0" .) (ne . (include "omma.defaultModelName" $.root)) -}}{{- $mib = 791 -}}{{- end -}}
{{- $needed = add $needed (dig . $mib $.root.Values.models.memoryMib) -}}
{{- end -}}
{{- $override := include "omma.overrideValue" (dict "values" $shard "env" "OMMA_MEMORY_LIMIT_MIB" "flag" "--memory-limit-mib") -}}
{{- $limit := $override | default (include "omma.shardMemoryMib" (dict "values" $shard)) | int64 -}}
{{- if and $limit (gt (mul $needed 2) $limit) -}}
{{- $advice := ternary (printf "%s.resources.limits.memory to at least %dMi" ($shard.key | default "shard") (mul $needed 4)) (printf "--memory-limit-mib to at least %d" (mul $needed 2)) (empty $override) -}}
{{- fail (printf "The models (%s) need %d MiB of memory, but a shard node has %d MiB for models. Raise %s." (join ", " .models) $needed (div $limit 2) $advice) -}}
{{- end -}}
{{- end -}}

{{/* Each shard pod stores all models that are not mounted, and needs 1 GiB for its logs and first images. */}}
{{- define "omma.checkModelDisk" -}}
{{- $megabytes := 0 -}}
{{- range .models -}}{{- $megabytes = add $megabytes (dig . "megabytes" 0 $.known) -}}{{- end -}}
{{- $needed := printf "%dM" $megabytes | include "omma.mebibytes" | add 1024 -}}
{{- $size := .root.Values.shard.persistence.size -}}
{{- if and $megabytes (lt (include "omma.mebibytes" $size | int64) $needed) -}}
{{- fail (printf "The models (%s) take %d MB of each disk, which has %s. Raise shard.persistence.size to at least %dMi, plus what your images need." (join ", " .models) $megabytes $size $needed) -}}
{{- end -}}
{{- end -}}

{{/* The literal value that extraArgs or extraEnv give a flag, or nothing: (dict "values" .Values.shard "env" NAME "flag" NAME). */}}
{{- define "omma.overrideValue" -}}
{{- $value := "" -}}
{{- range .values.extraEnv -}}{{- if eq .name $.env -}}{{- $value = .value | default "" -}}{{- end -}}{{- end -}}
{{- join " " .values.extraArgs | regexFind (printf "%s[= ][^ ]+" .flag) | regexFind "[^= ]+$" | default $value -}}
{{- end -}}
