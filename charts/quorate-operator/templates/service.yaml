# This Service exposes the operator's /metrics endpoint.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "quorate-operator.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8080, targetPort: http}
