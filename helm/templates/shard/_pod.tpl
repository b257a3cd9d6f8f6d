{{/* The pod of a shard node or a read replica: (dict "root" . "component" "shard" "values" .Values.shard). */}}
{{- define "omma.shardPod" -}}
{{- $values := .values -}}
{{- $gpu := $values.gpu -}}
{{- $context := dict "root" .root "component" .component "values" $values "tolerations" (ternary $gpu.tolerations list $gpu.enabled) -}}
{{- $isReadReplica := eq .component "read-replica" -}}
{{- with .root -}}
{{- $mountsModels := hasPrefix "/models/" .Values.models.default -}}
metadata:
  {{- include "omma.podMetadata" $context | nindent 2 }}
spec:
  serviceAccountName: {{ include "omma.fullname" . }}
  automountServiceAccountToken: false
  # On SIGTERM, the node transfers leadership, finishes in-flight requests and flushes its state.
  terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
  {{- include "omma.podSettings" $context | nindent 2 }}
  {{- include "omma.scheduling" $context | nindent 2 }}
  {{- if and $gpu.enabled $gpu.runtimeClassName }}
  runtimeClassName: {{ $gpu.runtimeClassName }}
  {{- end }}
  {{- if include "omma.fetchesDefaultModel" . }}
  initContainers:
    {{- include "omma.fetchDefaultModel" . | nindent 4 }}
  {{- end }}
  containers:
    - name: shard
      image: {{ include "omma.image" (dict "root" . "name" (ternary "shardCuda" "shard" $gpu.enabled)) }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        {{- with include "omma.args" . }}
        {{- . | nindent 8 }}
        {{- end }}
        - --listen={{ .Values.bindAddress }}:7701
        {{- with $values.cacheMib }}
        - --cache-mib={{ . }}
        {{- end }}
        {{- with $values.extraArgs }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      env:
        {{- include "omma.env" $context | nindent 8 }}
        - name: OMMA_ADMIN_LISTEN
          value: {{ printf "%s:7711" .Values.bindAddress | quote }}
        - name: OMMA_DATA
          value: /var/lib/omma
        - name: OMMA_ADVERTISE
          value: $(POD_NAME).{{ include "omma.peers" . }}.{{ .Release.Namespace }}.svc:7701
        # Read from a ConfigMap, so that scaling does not restart the remaining pods.
        - name: OMMA_PEERS
          valueFrom: {configMapKeyRef: {name: {{ include "omma.peers" . }}, key: peers}}
        {{- if $isReadReplica }}
        - name: OMMA_READ_REPLICA
          value: "true"
        {{- else }}
        - name: OMMA_GROUPS
          valueFrom: {configMapKeyRef: {name: {{ include "omma.peers" . }}, key: groups}}
        - name: OMMA_REPLICATION
          valueFrom: {configMapKeyRef: {name: {{ include "omma.peers" . }}, key: replication}}
        {{- end }}
        {{- with include "omma.shardMemoryMib" $context }}
        # Determines the default cache sizes, the memory for image processing, and the maximum image size.
        - name: OMMA_MEMORY_LIMIT_MIB
          value: {{ . | quote }}
        {{- end }}
        {{- if and .Values.zoneSpread.enabled (not (include "omma.isOverridden" (dict "values" $values "env" "OMMA_ZONE"))) }}
        # Kubernetes 1.35 and later copy this label from the node to the pod. On older versions, it is empty.
        - name: OMMA_ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .Values.zoneSpread.topologyKey }}']"}}
        {{- end }}
        - name: OMMA_DEVICE
          value: {{ ternary "cuda:0" "cpu" $gpu.enabled | quote }}
        {{- with include "omma.defaultModel" . }}
        - name: OMMA_MODEL
          value: {{ . | quote }}
        {{- end }}
        {{- with $values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {name: peer, containerPort: 7701}
        - {name: admin, containerPort: 7711}
      {{- include "omma.probes" (dict "startup" $values.startupTimeoutSeconds) | nindent 6 }}
      lifecycle:
        preStop:
          exec:
            command: [sleep, {{ $values.preStopSeconds | quote }}]
      {{- $resources := deepCopy ($values.resources | default dict) }}
      {{- if $gpu.enabled }}
      {{- $resources = mustMergeOverwrite $resources (dict "limits" (dict $gpu.resource $gpu.count)) }}
      {{- end }}
      resources:
        {{- toYaml $resources | nindent 8 }}
      securityContext:
        {{- include "omma.containerSecurity" . | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/omma}
        {{- if $mountsModels }}
        - {name: models, mountPath: /models, readOnly: true}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - {name: tls-peer, mountPath: /etc/omma/tls-peer, readOnly: true}
        {{- end }}
        - {name: tmp, mountPath: /tmp}
        {{- with $values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with $values.sidecars }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes:
    {{- with $values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- if $mountsModels }}
    - name: models
      {{- toYaml .Values.models.volume | nindent 6 }}
    {{- else if and (include "omma.fetchesDefaultModel" .) .Values.cli.caConfigMap }}
    - name: authorities
      configMap: {name: {{ .Values.cli.caConfigMap }}}
    {{- end }}
    {{- if .Values.tls.enabled }}
    - name: tls-peer
      secret:
        secretName: {{ include "omma.tlsSecret" (dict "root" . "name" "shard") }}
    {{- end }}
    - name: tmp
      emptyDir: {sizeLimit: 1Gi}
    {{- if $isReadReplica }}
    # A read replica starts empty, and copies the data from the shard nodes.
    - name: data
      ephemeral:
        volumeClaimTemplate:
          spec:
            accessModes: [ReadWriteOnce]
            {{- with $values.persistence.storageClass }}
            storageClassName: {{ . }}
            {{- end }}
            resources:
              requests: {storage: {{ $values.persistence.size }}}
    {{- end }}
{{- end -}}
{{- end -}}
