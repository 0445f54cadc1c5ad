{{- $name := printf "%s-secrets" (include "quorate-operator.name" .) }}
{{- $deleted := (include "quorate-operator.deleted" . | fromJson).names }}
{{- range .Values.secretNamespaces }}
{{- if not (has . $deleted) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels:
    {{- include "quorate-operator.labels" $ | nindent 4 }}
rules:
  # Secrets hold the certificates of clusters and the credentials of users. The operator watches them, so that a
  # changed password takes effect immediately. It deletes a user's old Secret when the Secret's name changes.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, patch, delete]
  # The operator requests a Certificate from cert-manager for a listener with `certificate.issuerRef`, and deletes
  # the Certificate when that field is removed.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [list, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels:
    {{- include "quorate-operator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "quorate-operator.serviceAccount" $ }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- end }}
