# refused: an Azure container requires the name of its storage account
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  objectStore: {url: "az://backups", credentials: {source: Secret, secretName: keys}}
