{{- if include "omma.generatesSecrets" . }}
{{- $name := printf "%s-credentials" (include "omma.fullname" .) }}
{{- $fullname := include "omma.fullname" . }}
{{- $context := dict "root" . "component" "credentials" "values" .Values.cli }}
{{- $tls := and .Values.tls.enabled (eq .Values.tls.source "generated") }}
{{- $keys := and .Values.auth.enabled (not .Values.auth.existingSecret) }}
# Creates missing secrets before an install or upgrade. They are not part of the release, so upgrades and uninstalls
# keep them.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "pre-install,pre-upgrade" "weight" -20) | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "pre-install,pre-upgrade" "weight" -20) | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
    resourceNames:
      {{- range list "tls-ca" "tls-public" "tls-coordinator" "tls-shard" "tls-encoder" "api-keys" }}
      - {{ $fullname }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "pre-install,pre-upgrade" "weight" -20) | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
---
{{- if .Values.networkPolicy.enabled }}
# For namespaces that deny all traffic by default. 443 and 6443 are the usual ports of the Kubernetes API.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "pre-install,pre-upgrade" "weight" -20) | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress:
    - ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
    - ports: [{protocol: TCP, port: 443}, {protocol: TCP, port: 6443}]
    {{- with .Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
{{- end }}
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
