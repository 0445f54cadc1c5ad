# Copies hosted Kafka clusters into the cluster east (docs/guides/hosted-kafka.md).
apiVersion: quorate.dev/v1alpha1
kind: BrokerMirror
metadata:
  name: with-oauth
spec:
  clusterRef:
    name: east
  source:
    bootstrapServers: kafka.example.com:9092
    tls: {}
    authentication:
      type: oauth
      secretName: kafka # has the key clientSecret
      oauth:
        tokenUrl: https://login.example.com/oauth2/token
        clientId: mirror
        scope: kafka
        extensions: [logicalCluster=lkc-1234, identityPoolId=pool-5678]
    schemaRegistry:
      url: https://registry.example.com
      secretName: registry # has the keys username and password
  acls: false
---
apiVersion: quorate.dev/v1alpha1
kind: BrokerMirror
metadata:
  name: from-msk
spec:
  clusterRef:
    name: east
  source:
    bootstrapServers: b-1.example.abc123.c2.kafka.eu-west-1.amazonaws.com:9098
    tls: {}
    authentication:
      type: aws-msk-iam
      aws:
        roleArn: arn:aws:iam::111122223333:role/mirror
  acls: false
