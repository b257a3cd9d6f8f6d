{{- $name := include "omma.shard" . -}}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- /* A failed install that was uninstalled, as with --atomic, leaves its claims behind. */ -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) -}}
{{- $leftClaims := and (not $statefulSet) $claim (not $claim.spec.volumeName) -}}
{{- if or $leftClaims (include "omma.resetsShards" .) -}}
{{- $replicas := dig "spec" "replicas" 0 $statefulSet | max .Values.shard.replicas -}}
{{- $context := dict "root" . "component" "reset" "action" "reset" "replicas" $replicas "restartPolicy" "Never" -}}
{{- $_ := set $context "on" "pre-install,pre-upgrade" -}}
{{- $pods := include "omma.shardPodNames" $context | fromJsonArray -}}
{{- $claims := include "omma.shardPodNames" (dict "root" . "replicas" $replicas "prefix" "data-") | fromJsonArray -}}
{{- $rules := print
    (include "omma.rule" (dict "group" "apps" "resource" "statefulsets" "names" (list $name) "verbs" "get, delete"))
    (include "omma.rule" (dict "resource" "pods" "names" $pods "verbs" "get, delete"))
    (include "omma.rule" (dict "resource" "persistentvolumeclaims" "names" $claims "verbs" "get, delete")) -}}
{{ include "omma.apiAccess" (set $context "rules" $rules) }}
---
# Removes the shard pods of a failed first install, so that Helm creates them anew. Keeps every claim that has a volume.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "omma.fullname" . }}-reset
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" $context.on "weight" 0) | nindent 4 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 600
  template:
    {{- include "omma.rolloutPod" $context | nindent 4 }}
{{- end }}
