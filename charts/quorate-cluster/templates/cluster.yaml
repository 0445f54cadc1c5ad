{{- $name := .Values.metadata.name | default .Release.Name }}
{{- $spec := omit .Values "metadata" "global" }}
{{- if kindIs "invalid" $spec.replicas }}
{{- /* An existing cluster keeps its current replicas. If the field were omitted, Helm 3 would reset it to the default. */}}
{{- $spec = omit $spec "replicas" }}
{{- with lookup "quorate.dev/v1alpha1" "BrokerCluster" .Release.Namespace $name }}
{{- $spec = set $spec "replicas" (int .spec.replicas) }}
{{- end }}
{{- end -}}
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- with .Values.metadata.labels }}
  labels:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.metadata.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- $spec | toYaml | nindent 2 }}
