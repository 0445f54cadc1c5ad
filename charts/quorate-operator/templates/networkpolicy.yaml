{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorate-operator.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "quorate-operator.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quorate-operator.selector" $ | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - {port: 8080, protocol: TCP}
      {{- with .from }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  egress:
    # DNS lookups.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    # The API server. A pod selector cannot match it, so this rule restricts only the ports.
    - ports:
        {{- range .apiServerPorts }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
    # The Admin API of brokers and flanking nodes.
    - ports:
        - {port: 9644, protocol: TCP}
      to:
        - namespaceSelector: {}
          podSelector:
            matchExpressions:
              - {key: quorate.dev/cluster, operator: Exists}
{{- end }}
{{- end }}
