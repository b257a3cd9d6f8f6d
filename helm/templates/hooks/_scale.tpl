{{/* A job that drains or undrains shard pods: (dict "root" . "name" "drain" "on" HOOK "from" ORDINAL "below" ORDINAL).
     When it undrains, the first ordinal comes from the ConfigMap below. With "mayRemoveNothing", it accepts a cluster
     that is down if it has no surplus pods. */}}
{{- define "omma.scaleJob" -}}
{{- $name := printf "%s-%s" (include "omma.fullname" .root) .name -}}
{{- $context := dict "root" .root "component" "cli" "values" .root.Values.cli -}}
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
    {{- include "omma.hook" (dict "on" .on "weight" 0) | nindent 4 }}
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
            {{- if ne .name "undrain" }}
            - {name: FROM, value: {{ .from | quote }}}
            {{- else }}
            - {name: STATE_FILE, value: /drained/from}
            {{- end }}
            - {name: BELOW, value: {{ .below | quote }}}
          volumeMounts:
            - {name: scripts, mountPath: /scripts, readOnly: true}
            {{- if eq .name "undrain" }}
            - {name: drained, mountPath: /drained, readOnly: true}
            {{- end }}
            {{- include "omma.cliMounts" .root | nindent 12 }}
      volumes:
        - name: scripts
          configMap: {name: {{ $name }}}
        {{- if eq .name "undrain" }}
        - name: drained
          configMap: {name: {{ include "omma.drainStateName" .root }}, optional: true}
        {{- end }}
        {{- include "omma.cliVolumes" .root | nindent 8 }}
{{- end -}}

{{- define "omma.drainStateName" -}}{{ include "omma.fullname" . }}-drained{{- end -}}

{{/* A ConfigMap with the first ordinal that hooks have drained: (dict "root" . "on" HOOK "weight" 0 "from" ORDINAL). It
     is kept until a hook replaces it. */}}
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
