# The cluster of cluster.yaml, created from its newest backup (docs/guides/disaster-recovery.md).
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: orders
spec:
  replicas: 3
  storage:
    size: 1Gi
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  objectStore:
    url: s3://backups/orders
    region: us-east-1
    credentials:
      source: Secret
      secretName: object-store
  backup:
    schedule: "0 3 * * *" # in UTC
    retention:
      keepLast: 7
      keepFor: 30d
  bootstrap:
    recovery: {} # the newest backup of this cluster in objectStore
