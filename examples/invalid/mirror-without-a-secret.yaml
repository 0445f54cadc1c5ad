# refused: needs a Secret: set secretName
apiVersion: quorate.dev/v1alpha1
kind: BrokerMirror
metadata:
  name: refused
spec:
  clusterRef: {name: east}
  source:
    bootstrapServers: kafka:9093
    authentication: {type: plain}
