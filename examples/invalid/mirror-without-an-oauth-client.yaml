# refused: the type oauth and the field oauth need each other
apiVersion: quorate.dev/v1alpha1
kind: BrokerMirror
metadata:
  name: refused
spec:
  clusterRef: {name: east}
  source:
    bootstrapServers: kafka:9093
    authentication: {type: oauth, secretName: kafka}
