# refused: a processor with decode needs the schema registry
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  flanking:
    processors:
      - {name: alerts, function: "rules:alert", source: {configMap: rules}, input: [logs], decode: true}
