# refused: dashboard.oidc needs authorization
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: refused
spec:
  replicas: 3
  storage: {size: 1Gi}
  dashboard:
    oidc:
      issuerUrl: https://id.example.com
      clientId: quorate
      redirectUrl: https://kafka.example.com/ui/
      secretName: dashboard-oidc
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
