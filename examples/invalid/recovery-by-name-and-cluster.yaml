# refused: clusterName cannot be combined with backup
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  bootstrap: {recovery: {objectStore: {url: /backups}, backup: nightly, clusterName: shop/orders}}
