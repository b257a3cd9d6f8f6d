{{- $name := printf "%s-test" (include "omma.fullname" .) }}
{{- $context := dict "root" . "component" "cli" "values" .Values.cli }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "test" "weight" -1) | nindent 4 }}
data:
  find.sh: |
    {{- .Files.Get "files/test/find.sh" | nindent 4 }}
binaryData:
  {{- range $path, $image := .Files.Glob "files/test/*.png" }}
  {{ base $path }}: {{ toString $image | b64enc }}
  {{- end }}
---
# `helm test`: stores images, searches for one of them, and deletes them.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  labels:
    {{- merge (include "omma.labels" $context | fromYaml) (.Values.cli.podLabels | default dict) | toYaml | nindent 4 }}
  annotations:
    {{- include "omma.hook" (dict "on" "test" "weight" 0) | nindent 4 }}
    {{- with .Values.cli.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 300
  automountServiceAccountToken: false
  {{- include "omma.podSettings" $context | nindent 2 }}
  containers:
    - name: find
      {{- include "omma.cliContainer" . | nindent 6 }}
      command: [sh, /scripts/find.sh]
      env:
        {{- include "omma.cliEnv" . | nindent 8 }}
      volumeMounts:
        - {name: scripts, mountPath: /scripts, readOnly: true}
        - {name: images, mountPath: /images, readOnly: true}
        {{- include "omma.cliMounts" . | nindent 8 }}
  volumes:
    - name: scripts
      configMap: {name: {{ $name }}, items: [{key: find.sh, path: find.sh}]}
    - name: images
      configMap:
        name: {{ $name }}
        items:
          {{- range $path, $_ := .Files.Glob "files/test/*.png" }}
          - {key: {{ base $path }}, path: {{ base $path }}}
          {{- end }}
    {{- include "omma.cliVolumes" . | nindent 4 }}
