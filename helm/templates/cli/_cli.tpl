{{/* Shared settings of the pods that run the CLI. */}}

{{- define "omma.cliContainer" -}}
image: {{ include "omma.image" (dict "root" . "name" "cli") }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources:
  {{- toYaml .Values.cli.resources | nindent 2 }}
securityContext:
  {{- include "omma.containerSecurity" . | nindent 2 }}
{{- end -}}

{{/* Environment without access to the API. */}}
{{- define "omma.cliBaseEnv" -}}
- {name: OMMA_CACHE, value: /tmp/cache}
{{- with .Values.models.hub }}
- {name: HF_ENDPOINT, value: {{ . | quote }}}
{{- end }}
{{- if .Values.cli.caConfigMap }}
- {name: SSL_CERT_FILE, value: /etc/omma/authorities/ca.crt}
{{- end }}
{{- with .Values.cli.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Environment with one of the keys in the Secret of API keys: (dict "root" . "key" NAME). */}}
{{- define "omma.cliEnvWithKey" -}}
- name: OMMA_ENDPOINT
  value: {{ include "omma.endpoint" .root }}
{{- if .root.Values.tls.enabled }}
- name: OMMA_CA
  value: /etc/omma/tls-public/ca.crt
{{- end }}
{{- if .root.Values.auth.enabled }}
- name: OMMA_API_KEY
  valueFrom:
    secretKeyRef: {name: {{ include "omma.keysSecret" .root }}, key: {{ .key }}}
{{- end }}
{{ include "omma.cliBaseEnv" .root }}
{{- end -}}

{{/* Environment, mounts and volumes with admin access to the API. */}}
{{- define "omma.cliEnv" -}}
{{- include "omma.cliEnvWithKey" (dict "root" . "key" "admin") -}}
{{- end -}}

{{- define "omma.cliMounts" -}}
- {name: tmp, mountPath: /tmp}
{{- if .Values.tls.enabled }}
- {name: tls-public, mountPath: /etc/omma/tls-public, readOnly: true}
{{- end }}
{{- if .Values.cli.caConfigMap }}
- {name: authorities, mountPath: /etc/omma/authorities, readOnly: true}
{{- end }}
{{- end -}}

{{/* /tmp is large enough for a model. Only ca.crt is mounted from the public TLS Secret, not the private key. */}}
{{- define "omma.cliVolumes" -}}
- name: tmp
  emptyDir: {sizeLimit: 16Gi}
{{- if .Values.tls.enabled }}
- name: tls-public
  secret:
    secretName: {{ include "omma.tlsSecret" (dict "root" . "name" "public") }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- with .Values.cli.caConfigMap }}
- name: authorities
  configMap: {name: {{ . }}}
{{- end }}
{{- end -}}
