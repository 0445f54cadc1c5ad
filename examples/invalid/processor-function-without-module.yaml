# refused: function must have the form MODULE:FUNCTION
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
      - {name: alerts, function: alert, source: {configMap: rules}, input: [logs]}
