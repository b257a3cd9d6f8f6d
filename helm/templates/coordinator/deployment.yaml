{{- $context := dict "root" . "component" "coordinator" "values" .Values.coordinator -}}
{{- $values := .Values.coordinator -}}
{{- $jwt := .Values.auth.jwt -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "omma.coordinator" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  {{- if not $values.autoscaling.enabled }}
  replicas: {{ $values.replicas }}
  {{- end }}
  # A new version is not ready until all shard pods run it, which can take much longer than the default of ten minutes.
  progressDeadlineSeconds: 86400
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- include "omma.selector" $context | nindent 6 }}
  template:
    metadata:
      {{- include "omma.podMetadata" $context | nindent 6 }}
    spec:
      serviceAccountName: {{ include "omma.fullname" . }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
      {{- include "omma.podSettings" $context | nindent 6 }}
      {{- include "omma.scheduling" $context | nindent 6 }}
      containers:
        - name: coordinator
          image: {{ include "omma.image" (dict "root" . "name" "coordinator") }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            {{- with include "omma.args" . }}
            {{- . | nindent 12 }}
            {{- end }}
            - --listen={{ .Values.bindAddress }}:7700
            {{- with $values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            {{- include "omma.env" $context | nindent 12 }}
            - name: OMMA_ADMIN_LISTEN
              value: {{ printf "%s:7710" .Values.bindAddress | quote }}
            # One name for all shard nodes, so that scaling does not restart coordinators.
            - name: OMMA_SHARD_NODES
              value: {{ include "omma.shard" . }}.{{ .Release.Namespace }}.svc:7701
            {{- with $values.clusterId }}
            - name: OMMA_CLUSTER_ID
              value: {{ . | quote }}
            {{- end }}
            # Lets a restarted container remember a recovery. A new pod needs coordinator.clusterId.
            - name: XDG_STATE_HOME
              value: /tmp
            - name: OMMA_DELETED_COLLECTION_RETENTION
              value: {{ $values.deletedCollectionRetention | quote }}
            {{- if .Values.tls.enabled }}
            - name: OMMA_TLS_CERT
              value: /etc/omma/tls-public/tls.crt
            - name: OMMA_TLS_KEY
              value: /etc/omma/tls-public/tls.key
            {{- end }}
            {{- if .Values.auth.enabled }}
            - name: OMMA_API_KEYS
              value: /etc/omma/api-keys/keys
            {{- else if .Values.tls.enabled }}
            - name: OMMA_INSECURE_ANONYMOUS
              value: "true"
            {{- end }}
            {{- if $jwt.issuer }}
            - name: OMMA_JWT_ISSUER
              value: {{ $jwt.issuer | quote }}
            - name: OMMA_JWT_AUDIENCE
              value: {{ $jwt.audience | quote }}
            {{- end }}
            {{- with $jwt.claimMapping }}
            - name: OMMA_JWT_CLAIM_MAPPING
              value: {{ toJson . | quote }}
            {{- end }}
            {{- if $jwt.caConfigMap }}
            - name: OMMA_JWT_ISSUER_CA
              value: /etc/omma/issuer-ca/ca.crt
            {{- end }}
            {{- if $jwt.jwksConfigMap }}
            - name: OMMA_JWT_JWKS
              value: /etc/omma/jwks/jwks.json
            {{- end }}
            {{- if .Values.http.enabled }}
            - name: OMMA_HTTP
              value: {{ printf "%s:8080" .Values.bindAddress | quote }}
            - name: OMMA_HTTP_HOST
              value: {{ concat (include "omma.publicNames" . | fromYamlArray) .Values.http.hosts | uniq | join "," | quote }}
            {{- with .Values.http.origins }}
            - name: OMMA_HTTP_ORIGIN
              value: {{ join "," . | quote }}
            {{- end }}
            {{- end }}
            {{- with $values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: grpc, containerPort: 7700}
            {{- if .Values.http.enabled }}
            - {name: http, containerPort: 8080}
            {{- end }}
            - {name: admin, containerPort: 7710}
          {{- include "omma.probes" (dict "startup" 300) | nindent 10 }}
          lifecycle:
            preStop:
              exec:
                command: [sleep, {{ $values.preStopSeconds | quote }}]
          resources:
            {{- toYaml $values.resources | nindent 12 }}
          securityContext:
            {{- include "omma.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- if .Values.tls.enabled }}
            - {name: tls-public, mountPath: /etc/omma/tls-public, readOnly: true}
            - {name: tls-peer, mountPath: /etc/omma/tls-peer, readOnly: true}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - {name: api-keys, mountPath: /etc/omma/api-keys, readOnly: true}
            {{- end }}
            {{- if $jwt.caConfigMap }}
            - {name: issuer-ca, mountPath: /etc/omma/issuer-ca, readOnly: true}
            {{- end }}
            {{- if $jwt.jwksConfigMap }}
            - {name: jwks, mountPath: /etc/omma/jwks, readOnly: true}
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
        {{- if .Values.tls.enabled }}
        - name: tls-public
          secret:
            secretName: {{ include "omma.tlsSecret" (dict "root" . "name" "public") }}
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        - name: tls-peer
          secret:
            secretName: {{ include "omma.tlsSecret" (dict "root" . "name" "coordinator") }}
        {{- end }}
        {{- if .Values.auth.enabled }}
        - name: api-keys
          secret:
            secretName: {{ include "omma.keysSecret" . }}
            items: [{key: keys, path: keys}]
        {{- end }}
        {{- if $jwt.caConfigMap }}
        - name: issuer-ca
          configMap: {name: {{ $jwt.caConfigMap }}}
        {{- end }}
        {{- if $jwt.jwksConfigMap }}
        - name: jwks
          configMap: {name: {{ $jwt.jwksConfigMap }}}
        {{- end }}
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
