# refused: aws applies only to the type aws-msk-iam
apiVersion: quorate.dev/v1alpha1
kind: BrokerMirror
metadata:
  name: refused
spec:
  clusterRef: {name: east}
  source:
    bootstrapServers: kafka:9093
    authentication: {type: plain, secretName: kafka, aws: {region: eu-west-1}}
