{{- $name := include "quorate-operator.name" . }}
{{- $account := dict "kind" "ServiceAccount" "name" (include "quorate-operator.serviceAccount" .) "namespace" .Release.Namespace }}
# The permissions for leader election among the operator's replicas.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
rules:
  # The first replica creates the Lease. RBAC cannot restrict `create` to a resource name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # The replicas read and renew the Lease.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-lease
subjects:
  - {{ $account | toJson }}
{{- if .Values.watchNamespaces }}
{{- $deleted := (include "quorate-operator.deleted" . | fromJson).names }}
{{- range .Values.watchNamespaces }}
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
  {{- include "quorate-operator.rules" $ | nindent 2 }}
  # The operator watches this namespace. When the namespace is deleted, the operator must remove its finalizers
  # before this Role is gone.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [watch]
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
  - {{ $account | toJson }}
{{- end }}
{{- end }}
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ printf "%s-%s" .Release.Namespace $name }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
rules:
  {{- include "quorate-operator.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ printf "%s-%s" .Release.Namespace $name }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ printf "%s-%s" .Release.Namespace $name }}
subjects:
  - {{ $account | toJson }}
{{- end }}
{{- if .Values.readNodes }}
---
# Nodes and PersistentVolumes are cluster-scoped. Node labels determine the racks of brokers. The operator
# replaces a volume automatically (`storage.unbindAfter`) only if the volume's node is lost.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ printf "%s-%s-nodes" .Release.Namespace $name }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
rules:
  # A node's zone is the rack of its brokers. The operator lists all nodes to detect a lost node.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  # The operator reads a volume to find the node that holds it.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ printf "%s-%s-nodes" .Release.Namespace $name }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ printf "%s-%s-nodes" .Release.Namespace $name }}
subjects:
  - {{ $account | toJson }}
{{- end }}
