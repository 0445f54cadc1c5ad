{{- /* Creates an event on each BrokerCluster that is no longer watched after an upgrade. The operator has no permission to do so. */}}
{{- range (include "quorate-operator.left" . | fromJson).clusters }}
---
apiVersion: v1
kind: Event
metadata:
  name: {{ .name }}.{{ include "quorate-operator.name" $ }}.left
  namespace: {{ .namespace }}
  annotations:
    helm.sh/hook: post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
type: Warning
reason: NotWatched
message: >-
  The operator in {{ $.Release.Namespace }} does not watch namespace {{ .namespace }} any more. The brokers keep running, but spec changes, restarts
  and repairs wait, and the status is outdated. Add the namespace to watchNamespaces of its release
  {{ $.Release.Name }}, or have another operator watch it.
involvedObject:
  apiVersion: quorate.dev/v1alpha1
  kind: BrokerCluster
  name: {{ .name }}
  namespace: {{ .namespace }}
  uid: {{ .uid }}
source: {component: helm}
firstTimestamp: {{ now | date "2006-01-02T15:04:05Z07:00" }}
lastTimestamp: {{ now | date "2006-01-02T15:04:05Z07:00" }}
count: 1
{{- end }}
