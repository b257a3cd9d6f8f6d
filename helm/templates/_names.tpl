{{/* Names and labels. */}}

{{- define "omma.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride -}}
{{- else if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "omma.coordinator" -}}{{ include "omma.fullname" . }}-coordinator{{- end -}}
{{- define "omma.headless" -}}{{ include "omma.fullname" . }}-headless{{- end -}}
{{- define "omma.shard" -}}{{ include "omma.fullname" . }}-shard{{- end -}}
{{- define "omma.encoder" -}}{{ include "omma.fullname" . }}-encoder{{- end -}}
{{- define "omma.readReplica" -}}{{ include "omma.fullname" . }}-read{{- end -}}
{{- define "omma.backup" -}}{{ include "omma.fullname" . }}-backup{{- end -}}
{{/* The headless service that gives each shard pod and read replica a DNS name, even before it is ready. */}}
{{- define "omma.peers" -}}{{ include "omma.fullname" . }}-shard-peers{{- end -}}

{{/* Selects the pods of a component: (dict "root" . "component" "shard"). Must never change. */}}
{{- define "omma.selector" -}}
app.kubernetes.io/name: {{ .root.Chart.Name }}
app.kubernetes.io/instance: {{ .root.Release.Name }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end -}}

{{- define "omma.labels" -}}
{{ include "omma.selector" . }}
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .root.Chart.Name .root.Chart.Version | replace "+" "_" }}
{{- with .root.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Name of an image: (dict "root" . "name" "coordinator"). */}}
{{- define "omma.image" -}}
{{- $image := .root.Values.image -}}
{{- with $image.registry }}{{ trimSuffix "/" . }}/{{ end -}}
{{ index $image .name }}:{{ $image.tag | default .root.Chart.AppVersion }}
{{- end -}}

{{/* Address of a shard pod: (dict "root" . "ordinal" 0). */}}
{{- define "omma.shardAddress" -}}
{{ include "omma.shard" .root }}-{{ .ordinal }}.{{ include "omma.peers" .root }}.{{ .root.Release.Namespace }}.svc:7701
{{- end -}}

{{/* Secret with a certificate (public, coordinator, shard or encoder): (dict "root" . "name" "public"). */}}
{{- define "omma.tlsSecret" -}}
{{- if eq .root.Values.tls.source "existing" -}}
{{- index .root.Values.tls.existing .name -}}
{{- else -}}
{{- printf "%s-tls-%s" (include "omma.fullname" .root) .name -}}
{{- end -}}
{{- end -}}

{{- define "omma.keysSecret" -}}
{{- .Values.auth.existingSecret | default (printf "%s-api-keys" (include "omma.fullname" .)) -}}
{{- end -}}

{{/* Host name and URL of the public API within Kubernetes. */}}
{{- define "omma.serviceName" -}}{{ include "omma.fullname" . }}.{{ .Release.Namespace }}.svc{{- end -}}
{{- define "omma.endpoint" -}}
{{- printf "%s://%s:%d" (include "omma.scheme" .) (include "omma.serviceName" .) (int .Values.coordinator.service.port) -}}
{{- end -}}

{{/* The zone label, if Kubernetes copies it from nodes to their pods; otherwise empty. */}}
{{- define "omma.zoneLabel" -}}
{{- $key := .Values.zoneSpread.topologyKey -}}
{{- if has $key (list "topology.kubernetes.io/zone" "topology.kubernetes.io/region") -}}{{ $key }}{{- end -}}
{{- end -}}

{{/*
The URL scheme of the public ports. It also names the HTTP port, because some proxies infer the protocol from it.
*/}}
{{- define "omma.scheme" -}}{{ ternary "https" "http" .Values.tls.enabled }}{{- end -}}
