{{- include "omma.checks" . -}}
{{- $values := .Values.shard -}}
{{- $gpu := $values.gpu -}}
{{- $context := dict "root" . "component" "shard" "values" $values "tolerations" (ternary $gpu.tolerations list $gpu.enabled) -}}
{{- $mountsModels := hasPrefix "/models/" .Values.models.default -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "omma.shard" . }}
  annotations:
    omma.io/default-model: {{ include "omma.defaultModelName" . | quote }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  replicas: {{ $values.replicas }}
  serviceName: {{ include "omma.peers" . }}
  # A new cluster only forms once all nodes are running, so pods must start in parallel.
  podManagementPolicy: Parallel
  updateStrategy: {{ include "omma.updateStrategy" . }}
  minReadySeconds: {{ $values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ $values.persistence.whenDeleted }}
    whenScaled: {{ $values.persistence.whenScaled }}
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  template:
    metadata:
      {{- include "omma.podMetadata" $context | nindent 6 }}
    spec:
      serviceAccountName: {{ include "omma.fullname" . }}
      automountServiceAccountToken: false
      # On SIGTERM, the node transfers leadership, finishes in-flight requests and flushes its state.
      terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
      {{- include "omma.podSettings" $context | nindent 6 }}
      {{- include "omma.scheduling" $context | nindent 6 }}
      {{- if and $gpu.enabled $gpu.runtimeClassName }}
      runtimeClassName: {{ $gpu.runtimeClassName }}
      {{- end }}
      {{- if include "omma.fetchesDefaultModel" . }}
      initContainers:
        {{- include "omma.fetchDefaultModel" . | nindent 8 }}
      {{- end }}
      containers:
        - name: shard
          image: {{ include "omma.image" (dict "root" . "name" (ternary "shardCuda" "shard" $gpu.enabled)) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            {{- with include "omma.args" . }}
            {{- . | nindent 12 }}
            {{- end }}
            - --listen={{ .Values.bindAddress }}:7701
            {{- with $values.cacheMib }}
            - --cache-mib={{ . }}
            {{- end }}
            {{- with $values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            {{- include "omma.env" $context | nindent 12 }}
            - name: OMMA_ADMIN_LISTEN
              value: {{ printf "%s:7711" .Values.bindAddress | quote }}
            - name: OMMA_DATA
              value: /var/lib/omma
            - name: OMMA_ADVERTISE
              value: $(POD_NAME).{{ include "omma.peers" . }}.{{ .Release.Namespace }}.svc:7701
            # Read from a ConfigMap, so that scaling does not restart the remaining pods.
            - name: OMMA_PEERS
              valueFrom: {configMapKeyRef: {name: {{ include "omma.peers" . }}, key: peers}}
            - name: OMMA_GROUPS
              value: {{ .Values.cluster.groups | quote }}
            - name: OMMA_REPLICATION
              value: {{ .Values.cluster.replication | quote }}
            {{- with include "omma.shardMemoryMib" . }}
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
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: peer, containerPort: 7701}
            - {name: admin, containerPort: 7711}
          {{- include "omma.probes" (dict "startup" $values.startupTimeoutSeconds) | nindent 10 }}
          lifecycle:
            preStop:
              exec:
                command: [sleep, {{ $values.preStopSeconds | quote }}]
          {{- $resources := deepCopy ($values.resources | default dict) }}
          {{- if $gpu.enabled }}
          {{- $resources = mustMergeOverwrite $resources (dict "limits" (dict $gpu.resource $gpu.count)) }}
          {{- end }}
          resources:
            {{- toYaml $resources | nindent 12 }}
          securityContext:
            {{- include "omma.containerSecurity" . | nindent 12 }}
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
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $mountsModels }}
        - name: models
          {{- toYaml .Values.models.volume | nindent 10 }}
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
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "omma.selector" $context | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ $values.persistence.size }}}
