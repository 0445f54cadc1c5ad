{{- with .Values.metrics.rules }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "quorate-operator.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "quorate-operator.labelsWith" (list $ .labels) | nindent 4 }}
spec:
  {{- $.Files.Get "monitoring/alerts.yaml" | nindent 2 }}
{{- end }}
{{- end }}
