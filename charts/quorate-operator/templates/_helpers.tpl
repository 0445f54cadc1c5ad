{{- define "quorate-operator.name" -}}
{{- if contains "quorate-operator" .Release.Name -}}
{{ .Release.Name | trunc 53 | trimSuffix "-" }}
{{- else -}}
{{ printf "%s-quorate-operator" .Release.Name | trunc 53 | trimSuffix "-" }}
{{- end -}}
{{- end -}}

{{- define "quorate-operator.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{- define "quorate-operator.brokerImage" -}}
{{ .Values.brokerImage.repository }}:{{ .Values.brokerImage.tag | default .Chart.AppVersion }}
{{- end -}}

{{- define "quorate-operator.selector" -}}
app.kubernetes.io/name: quorate-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "quorate-operator.labels" -}}
{{ include "quorate-operator.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{/*
BrokerClusters that this upgrade leaves without the operator, as {clusters: [...]} in JSON: those in namespaces that the
installed Deployment watches, and the new one does not. A namespace that is being deleted is left out, since no event can
be created there.

Nothing is looked up that the installer may not read: to give the operator a right, one has to have it, and these are the
rights of the release before. `helm template` and GitOps tools look nothing up, and find none.
*/}}
{{- define "quorate-operator.left" -}}
{{- $found := list -}}
{{- $kind := "quorate.dev/v1alpha1/BrokerCluster" -}}
{{- if and .Release.IsUpgrade .Values.watchNamespaces (.Capabilities.APIVersions.Has $kind) -}}
{{- $before := lookup "apps/v1" "Deployment" .Release.Namespace (include "quorate-operator.name" .) -}}
{{- range dig "spec" "template" "spec" "containers" (list) $before -}}
{{- range .env -}}
{{- if eq .name "QUORATE_OPERATOR_NAMESPACES" -}}
{{- range splitList "," (.value | default "") -}}
{{- if not (has . $.Values.watchNamespaces) -}}
{{- range (lookup "quorate.dev/v1alpha1" "BrokerCluster" . "").items -}}
{{- if not (has .metadata.namespace $.Values.watchNamespaces) -}}
{{- if eq (lookup "v1" "Namespace" "" .metadata.namespace | dig "status" "phase" "") "Active" -}}
{{- $found = append $found (pick .metadata "namespace" "name" "uid") -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{ dict "clusters" $found | toJson }}
{{- end -}}

{{/*
The namespaces of watchNamespaces and secretNamespaces that were deleted, as {names: [...]} in JSON. An upgrade leaves
them out, since no Role can be created there. `helm template` and GitOps tools look nothing up, and find none.
*/}}
{{- define "quorate-operator.deleted" -}}
{{- $found := list -}}
{{- if and .Release.IsUpgrade (lookup "apps/v1" "Deployment" .Release.Namespace (include "quorate-operator.name" .)) -}}
{{- range concat .Values.watchNamespaces .Values.secretNamespaces | uniq -}}
{{- if ne (lookup "v1" "Namespace" "" . | dig "status" "phase" "") "Active" -}}
{{- $found = append $found . -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{ dict "names" $found | toJson }}
{{- end -}}

{{/* What the operator may do where it looks after clusters. Each rule says what for: no Secrets, no exec. */}}
{{- define "quorate-operator.rules" -}}
# What people ask for: read by every pass, watched so that a change begins one. Patch: to end what was
# allowed once (annotations quorate.dev/unbind and quorate.dev/approved); the spec is never written.
- apiGroups: [quorate.dev]
  resources: [brokerclusters]
  verbs: [get, list, watch, patch]
# What it reports to them.
- apiGroups: [quorate.dev]
  resources: [brokerclusters/status]
  verbs: [patch]
# Topics and users as resources, the same way. Patch: the finalizers of users, and of topics where
# `whenDeleted: Delete` asks for it.
- apiGroups: [quorate.dev]
  resources: [brokertopics, brokerusers]
  verbs: [list, watch, patch]
# In a cluster with authentication, the operator declares one user for each processor.
- apiGroups: [quorate.dev]
  resources: [brokerusers]
  verbs: [create, delete]
# What people read about them.
- apiGroups: [quorate.dev]
  resources: [brokertopics/status, brokerusers/status]
  verbs: [patch]
# Backups. Create and delete: those of a schedule. Deleting the resource deletes no stored backup.
- apiGroups: [quorate.dev]
  resources: [brokerbackups]
  verbs: [list, watch, create, delete]
# The progress and the result of a backup.
- apiGroups: [quorate.dev]
  resources: [brokerbackups/status]
  verbs: [patch]
# The objects that a cluster is made of: compared, made and changed by server-side apply (create is what
# an apply of a new object needs). Never deleted: they go with their BrokerCluster, by owner references.
- apiGroups: [""]
  resources: [serviceaccounts, configmaps]
  verbs: [list, watch, create, patch]
# The same for brokers and flanking nodes. Delete: a set that has to be made anew, without its pods, for
# volumes of another kind (storage.replace: Guided).
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [list, watch, create, patch, delete]
# The last spec that could be read. Delete: those before it.
- apiGroups: [apps]
  resources: [controllerrevisions]
  verbs: [list, create, patch, delete]
# The same for what holds no data and runs no pods. Delete: what is not asked for any more, here the
# Services of a listener that went.
- apiGroups: [""]
  resources: [services]
  verbs: [list, watch, create, patch, delete]
# How many brokers a drain of Kubernetes nodes may take at a time. Delete: where that is not wanted.
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list, watch, create, patch, delete]
# Who may reach which port of a node.
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [list, watch, create, patch, delete]
# How many flanking nodes there are, where `flanking.autoscaling` says so.
- apiGroups: [autoscaling]
  resources: [horizontalpodautoscalers]
  verbs: [list, watch, create, patch, delete]
# What is scraped, where `metrics.podMonitor` says so.
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [list, create, patch, delete]
# How a Gateway finds the brokers of a listener of type tlsroute.
- apiGroups: [gateway.networking.k8s.io]
  resources: [tlsroutes]
  verbs: [list, create, patch, delete]
# How OpenShift's router does, for one of type route.
- apiGroups: [route.openshift.io]
  resources: [routes]
  verbs: [list, create, patch, delete]
# With host names that the spec asks for; the router gives others by itself.
- apiGroups: [route.openshift.io]
  resources: [routes/custom-host]
  verbs: [create, update]
# Pods are made by Kubernetes. Patch: the leader's label, what a broker reads from its pod (rack, addresses).
# Delete: a restart.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, patch, delete]
# Claims are made by Kubernetes, too. Patch: growing, labels, marks against pruning, whose data is on
# them. Delete: those of brokers that have left, where storage.retention.whenScaled says so, and those
# that are given up.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list, watch, patch, delete]
# What happened, for `kubectl describe`; and why Kubernetes refuses to make pods.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, list]
{{- end -}}
