# accepted
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
---
# refused: bootstrap cannot be added to an existing cluster
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  bootstrap: {recovery: {objectStore: {url: /backups}}}
