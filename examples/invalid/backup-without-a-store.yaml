# refused: backup requires a place for the backups
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  backup: {schedule: "@daily"}
