{{- if and .Values.tls.enabled (eq .Values.tls.source "certManager") }}
{{- $name := include "omma.fullname" . }}
{{- $labels := include "omma.labels" (dict "root" . "component" "tls") }}
{{- $chartIssuer := dict "name" (printf "%s-ca" $name) "kind" "Issuer" "group" "cert-manager.io" }}
# Servers trust every peer with a certificate from this CA, so do not use it for anything else.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  labels:
    {{- $labels | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  labels:
    {{- $labels | nindent 4 }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-tls-ca
  duration: 87600h
  privateKey: {algorithm: ECDSA, size: 256}
  issuerRef: {name: {{ $name }}-self-signed, kind: Issuer, group: cert-manager.io}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  labels:
    {{- $labels | nindent 4 }}
spec:
  ca: {secretName: {{ $name }}-tls-ca}
{{- range $component := include "omma.certificateComponents" . | splitList " " }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $component }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  secretName: {{ include "omma.tlsSecret" (dict "root" $ "name" $component) }}
  duration: 2160h
  renewBefore: 720h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    {{- include (printf "omma.%sNames" $component) $ | nindent 4 }}
  {{- if ne $component "public" }}
  uris: ["omma://{{ $component }}"]
  {{- end }}
  {{- with $.Values.tls.certManager }}
  {{- if and (eq $component "public") .issuer }}
  issuerRef: {name: {{ .issuer }}, kind: {{ .kind }}, group: cert-manager.io}
  {{- else }}
  issuerRef:
    {{- toYaml $chartIssuer | nindent 4 }}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
