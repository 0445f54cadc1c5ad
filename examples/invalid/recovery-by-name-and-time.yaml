# refused: backup cannot be combined with before
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  bootstrap: {recovery: {objectStore: {url: /backups}, backup: a, before: "2026-01-31T08:00:00Z"}}
