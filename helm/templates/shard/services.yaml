{{- $context := dict "root" . "component" "shard" -}}
# Gives each pod a DNS name even before it is ready: nodes must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "omma.peers" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- /* A selector cannot list two components. Only pods with this Service as their subdomain get a name from it. */}}
    {{- include "omma.selector" (ternary (dict "root" .) $context .Values.readReplicas.enabled) | nindent 4 }}
  ports:
    - {name: peer, port: 7701, targetPort: peer}
---
# Coordinators request the cluster map here, from any ready node.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "omma.shard" . }}
  labels:
    {{- include "omma.labels" $context | nindent 4 }}
spec:
  clusterIP: None
  selector:
    {{- include "omma.selector" $context | nindent 4 }}
  ports:
    - {name: peer, port: 7701, targetPort: peer}
