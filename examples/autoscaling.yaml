# Scales the flanking nodes with their load, through a HorizontalPodAutoscaler that the operator creates.
# Kubernetes needs a metrics server (check with `kubectl top pods`). The flanking container needs a CPU
# request, because the target is a percentage of that request. Other containers need no request.
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: elastic
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  flanking:
    resources:
      requests: {cpu: 100m, memory: 128Mi}
    autoscaling:
      minReplicas: 1
      maxReplicas: 10
      targetCpuUtilization: 70
