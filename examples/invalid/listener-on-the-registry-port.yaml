# refused: the schema registry needs port 8081
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 8081, authentication: {type: none}}
  schemaRegistry: {enabled: true}
