{{/* Pods that use the Kubernetes API. */}}

{{/*
The ServiceAccount, Role and NetworkPolicy of such a pod: (dict "root" . "component" "reset" "rules" RULES), and for a
hook "on" EVENTS.
*/}}
{{- define "omma.apiAccess" -}}
{{- $name := printf "%s-%s" (include "omma.fullname" .root) .component -}}
{{- $metadata := dict "name" $name "labels" (include "omma.labels" . | fromYaml) -}}
{{- with .on -}}
{{- $_ := set $metadata "annotations" (include "omma.hook" (dict "on" . "weight" -20) | fromYaml) -}}
{{- end -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- toYaml $metadata | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- toYaml $metadata | nindent 2 }}
rules:
  {{- .rules | trim | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .root.Release.Namespace }}}
{{- if .root.Values.networkPolicy.enabled }}
---
# For namespaces that deny all traffic by default. 443 and 6443 are the usual ports of the Kubernetes API.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "omma.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress:
    {{- include "omma.egressToDns" . | nindent 4 }}
    - ports: [{protocol: TCP, port: 443}, {protocol: TCP, port: 6443}]
    {{- with .root.Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end -}}

{{/* A rule of a Role: (dict "group" "apps" "resource" "statefulsets" "names" LIST "verbs" "get, patch"). */}}
{{- define "omma.rule" -}}
- apiGroups: [{{ .group | default "" | quote }}]
  resources: [{{ .resource }}]
  verbs: [{{ .verbs }}]
  {{- with .names }}
  resourceNames: {{ toJson . }}
  {{- end }}
{{ end -}}
