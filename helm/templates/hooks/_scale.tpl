{{/* A job that runs an action of scale.sh: (dict "root" . "name" "drain" "on" HOOK "from" ORDINAL "below" ORDINAL).
     To undrain or replicate, it reads the ConfigMap below. With "mayRemoveNothing", it accepts a cluster
     that is down if it has no surplus pods. */}}
{{- define "omma.scaleJob" -}}
{{- $name := printf "%s-%s" (include "omma.fullname" .root) .name -}}
{{- $context := dict "root" .root "component" "cli" "values" .root.Values.cli -}}
{{- $stateKey := get (dict "undrain" "from" "replicate" "replication") .name -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" .on "weight" -5) | nindent 4 }}
data:
  scale.sh: |
    {{- .root.Files.Get "files/hooks/scale.sh" | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" .on "weight" (.weight | default 0)) | nindent 4 }}
spec:
  backoffLimit: 2
  activeDeadlineSeconds: {{ .root.Values.shard.drainTimeoutSeconds }}
  template:
    metadata:
      {{- include "omma.podMetadata" $context | nindent 6 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "omma.podSettings" $context | nindent 6 }}
      containers:
        - name: {{ .name }}
          {{- include "omma.cliContainer" .root | nindent 10 }}
          command: [sh, /scripts/scale.sh]
          env:
            {{- include "omma.cliEnv" .root | nindent 12 }}
            - {name: ACTION, value: {{ .name }}}
            - {name: PODS, value: {{ include "omma.shard" .root | quote }}}
            {{- if .mayRemoveNothing }}
            - name: PEERS
              valueFrom: {configMapKeyRef: {name: {{ include "omma.peers" .root }}, key: peers, optional: true}}
            {{- end }}
            {{- if $stateKey }}
            - {name: STATE_FILE, value: /drained/{{ $stateKey }}}
            {{- else }}
            - {name: FROM, value: {{ .from | quote }}}
            {{- end }}
            {{- with .below }}
            - {name: BELOW, value: {{ . | quote }}}
            {{- end }}
            - {name: REPLICATION, value: {{ .root.Values.cluster.replication | quote }}}
          volumeMounts:
            - {name: scripts, mountPath: /scripts, readOnly: true}
            {{- if $stateKey }}
            - {name: drained, mountPath: /drained, readOnly: true}
            {{- end }}
            {{- include "omma.cliMounts" .root | nindent 12 }}
      volumes:
        - name: scripts
          configMap: {name: {{ $name }}}
        {{- if $stateKey }}
        - name: drained
          configMap: {name: {{ include "omma.drainStateName" .root }}, optional: true}
        {{- end }}
        {{- include "omma.cliVolumes" .root | nindent 8 }}
{{- end -}}

{{- define "omma.drainStateName" -}}{{ include "omma.fullname" . }}-drained{{- end -}}

{{/* A ConfigMap with the first ordinal that hooks have drained, and the replication factor that they have set:
     (dict "root" . "on" HOOK "weight" 0 "from" ORDINAL "replication" FACTOR). It is kept until a hook replaces it. */}}
{{- define "omma.drainState" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "omma.drainStateName" .root }}
  labels:
    {{- include "omma.labels" (dict "root" .root "component" "cli") | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .on }}
    helm.sh/hook-weight: {{ .weight | quote }}
    helm.sh/hook-delete-policy: before-hook-creation
data:
  from: {{ .from | quote }}
  replication: {{ .replication | quote }}
{{- end -}}

{{/* Number of shard pods that hooks have not drained: all, or fewer after an interrupted upgrade or rollback. Like
     omma.currentShardReplicas if Helm cannot access Kubernetes. */}}
{{- define "omma.shardsInUse" -}}
{{- $current := int (include "omma.currentShardReplicas" .) -}}
{{- if gt $current 0 -}}
{{- $note := lookup "v1" "ConfigMap" .Release.Namespace (include "omma.drainStateName" .) -}}
{{- min $current (dig "data" "from" $current $note | int) -}}
{{- else -}}{{ $current }}{{- end -}}
{{- end -}}

{{/* The last cluster.replication that took effect, or "unknown" after an interrupted change or without access to Kubernetes. */}}
{{- define "omma.appliedReplication" -}}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "omma.shard" .) -}}
{{- $applied := dig "data" "replication" "unknown" (lookup "v1" "ConfigMap" .Release.Namespace (include "omma.peers" .)) -}}
{{- /* The chart of version 0.1.0 has the value in the pods' environment. */ -}}
{{- range dig "spec" "template" "spec" "containers" list $statefulSet -}}
{{- range .env -}}{{- if eq .name "OMMA_REPLICATION" -}}{{- $applied = .value | default $applied -}}{{- end -}}{{- end -}}
{{- end -}}
{{- dig "data" "replication" $applied (lookup "v1" "ConfigMap" .Release.Namespace (include "omma.drainStateName" .)) -}}
{{- end -}}
