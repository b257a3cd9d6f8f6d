# Exposes the metrics of all pods, including those that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "omma.fullname" . }}-metrics
  labels:
    {{- include "omma.labels" (dict "root" . "component" "metrics") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "omma.selector" (dict "root" .) | nindent 4 }}
    omma.io/metrics: "true"
  ports:
    - {name: admin, port: 7710, targetPort: admin}
