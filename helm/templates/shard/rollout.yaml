{{- $replicas := .Values.shard.replicas -}}
{{- $context := dict "root" . "component" "rollout" "action" "replace" "replicas" $replicas "restartPolicy" "Always" -}}
{{- $pods := include "omma.shardPodNames" $context | fromJsonArray -}}
{{- $set := list (include "omma.shard" .) -}}
{{- $rules := print
    (include "omma.rule" (dict "group" "apps" "resource" "statefulsets" "names" $set "verbs" "get"))
    (include "omma.rule" (dict "resource" "pods" "names" $pods "verbs" "get, delete"))
    (include "omma.rule" (dict "resource" "pods/eviction" "names" $pods "verbs" "create")) -}}
{{ include "omma.apiAccess" (set $context "rules" $rules) }}
---
# Replaces outdated shard pods. A hook cannot do that: `helm --wait` waits for new coordinators before it runs hooks,
# and they wait for the new shard pods.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "omma.fullname" . }}-rollout
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  template:
    {{- include "omma.rolloutPod" $context | nindent 4 }}
