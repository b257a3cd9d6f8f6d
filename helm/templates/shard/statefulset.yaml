{{- include "omma.checks" . -}}
{{- $values := .Values.shard -}}
{{- $gpu := $values.gpu -}}
{{- $id := dict "root" . "component" "shard" "values" $values "tolerations" (ternary $gpu.tolerations list $gpu.enabled) -}}
{{- $mountsModels := hasPrefix "/models/" .Values.models.default -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "omma.shard" . }}
  annotations:
    omma.io/default-model: {{ include "omma.defaultModelName" . | quote }}
  labels:
    {{- include "omma.labels" $id | nindent 4 }}
spec:
  replicas: {{ $values.replicas }}
  serviceName: {{ include "omma.peers" . }}
  # A new cluster forms once all nodes run, so no pod may wait until another is ready.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: {{ $values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ $values.persistence.whenDeleted }}
    whenScaled: {{ $values.persistence.whenScaled }}
  selector:
    matchLabels:
      {{- include "omma.selector" $id | nindent 6 }}
  template:
    metadata:
      {{- include "omma.podMetadata" $id | nindent 6 }}
    spec:
      serviceAccountName: {{ include "omma.fullname" . }}
      automountServiceAccountToken: false
      # After SIGTERM, the node hands over its leaderships, finishes running requests and flushes.
      terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
      {{- include "omma.podSettings" $id | nindent 6 }}
      {{- include "omma.scheduling" $id | nindent 6 }}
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
            {{- include "omma.env" $id | nindent 12 }}
            - name: OMMA_ADMIN_LISTEN
              value: {{ printf "%s:7711" .Values.bindAddress | quote }}
            - name: OMMA_DATA
              value: /var/lib/omma
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: OMMA_ADVERTISE
              value: $(POD_NAME).{{ include "omma.peers" . }}.{{ .Release.Namespace }}.svc:7701
            # From a ConfigMap, so that scaling does not restart the pods that stay.
            - name: OMMA_PEERS
              valueFrom: {configMapKeyRef: {name: {{ include "omma.peers" . }}, key: peers}}
            - name: OMMA_GROUPS
              value: {{ .Values.cluster.groups | quote }}
            - name: OMMA_REPLICATION
              value: {{ .Values.cluster.replication | quote }}
            {{- with include "omma.shardMemoryMib" . }}
            # Sets the defaults for caches, memory for pictures, and the largest picture.
            - name: OMMA_MEMORY_LIMIT_MIB
              value: {{ . | quote }}
            {{- end }}
            {{- if and .Values.zoneSpread.enabled (not (include "omma.sets" (dict "values" $values "env" "OMMA_ZONE"))) }}
            # Kubernetes copies this label from the node to the pod since 1.35. Before, the variable is empty.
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
          {{- include "omma.probes" (dict "startup" $values.startupSeconds) | nindent 10 }}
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
          {{- include "omma.selector" $id | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ $values.persistence.size }}}
