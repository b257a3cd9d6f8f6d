{{/*
Hook annotations: (dict "on" "pre-install" "weight" 0). A successful hook is deleted. Helm prints the log of a failed
one, and keeps it unless "deleteIfFailed" is set. Tests always print their log, because `helm test --logs` runs after
the pod is deleted.
*/}}
{{- define "omma.hook" -}}
helm.sh/hook: {{ .on }}
helm.sh/hook-weight: {{ .weight | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded{{ if .deleteIfFailed }},hook-failed{{ end }}
helm.sh/hook-output-log-policy: {{ ternary "hook-failed,hook-succeeded" "hook-failed" (eq .on "test") }}
{{- end -}}
