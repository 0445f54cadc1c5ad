{{- if not .Values.serviceAccountName }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "quorate-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
# The operator's pod spec requests the token explicitly.
automountServiceAccountToken: false
{{- end }}
