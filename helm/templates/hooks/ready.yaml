{{- $replicas := .Values.shard.replicas -}}
{{- $context := dict "root" . "component" "ready" "action" "finish" "replicas" $replicas "restartPolicy" "Never" -}}
{{- $_ := set $context "on" "post-install,post-upgrade,post-rollback" -}}
{{- $pods := include "omma.shardPodNames" $context | fromJsonArray -}}
{{- $set := list (include "omma.shard" .) -}}
{{- $rules := print
    (include "omma.rule" (dict "group" "apps" "resource" "statefulsets" "names" $set "verbs" "get, patch"))
    (include "omma.rule" (dict "resource" "pods" "names" $pods "verbs" "get")) -}}
{{ include "omma.apiAccess" (set $context "rules" $rules) }}
---
# Waits until all shard pods are updated and ready, because `helm --wait` skips a StatefulSet under OnDelete.
# It must not outlive a timeout of Helm, which takes its account away.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "omma.fullname" . }}-ready
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" $context.on "weight" -10 "deleteIfFailed" true) | nindent 4 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 86400
  template:
    {{- include "omma.rolloutPod" $context | nindent 4 }}
