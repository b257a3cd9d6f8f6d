{{- if include "omma.generatesSecrets" . }}
{{- $name := printf "%s-credentials" (include "omma.fullname" .) }}
{{- $fullname := include "omma.fullname" . }}
{{- $context := dict "root" . "component" "credentials" "values" .Values.cli }}
{{- $tls := and .Values.tls.enabled (eq .Values.tls.source "generated") }}
{{- $keys := and .Values.auth.enabled (not .Values.auth.existingSecret) }}
{{- $secrets := list }}
{{- range list "tls-ca" "tls-public" "tls-coordinator" "tls-shard" "tls-encoder" "api-keys" }}
{{- $secrets = append $secrets (printf "%s-%s" $fullname .) }}
{{- end }}
{{- $rules := print
    (include "omma.rule" (dict "resource" "secrets" "verbs" "create"))
    (include "omma.rule" (dict "resource" "secrets" "names" $secrets "verbs" "get")) }}
# Creates missing secrets before an install or upgrade. They are not part of the release, so upgrades and uninstalls
# keep them.
{{ include "omma.apiAccess" (dict "root" . "component" "credentials" "on" "pre-install,pre-upgrade" "rules" $rules) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "pre-install,pre-upgrade" "weight" -20) | nindent 4 }}
data:
  credentials.sh: |
    {{- .Files.Get "files/hooks/credentials.sh" | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "pre-install,pre-upgrade" "weight" -10) | nindent 4 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 300
  template:
    metadata:
      {{- include "omma.podMetadata" $context | nindent 6 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: true
      {{- include "omma.podSettings" $context | nindent 6 }}
      containers:
        - name: credentials
          {{- include "omma.cliContainer" . | nindent 10 }}
          command: [sh, /scripts/credentials.sh]
          env:
            - {name: NAME, value: {{ $fullname | quote }}}
            - {name: NAMESPACE, value: {{ .Release.Namespace | quote }}}
            - {name: MAKE_TLS, value: {{ ternary "true" "false" $tls | quote }}}
            - {name: MAKE_KEYS, value: {{ ternary "true" "false" $keys | quote }}}
            - {name: PUBLIC_NAMES, value: {{ include "omma.publicNames" . | fromYamlArray | join " " | quote }}}
            - {name: COORDINATOR_NAMES, value: {{ include "omma.coordinatorNames" . | fromYamlArray | join " " | quote }}}
            - {name: SHARD_NAMES, value: {{ include "omma.shardNames" . | fromYamlArray | join " " | quote }}}
          volumeMounts:
            - {name: scripts, mountPath: /scripts, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: scripts
          configMap: {name: {{ $name }}}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- end }}
