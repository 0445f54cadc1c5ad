# One address for clients outside of Kubernetes: a Gateway takes TLS on one port, and finds the broker
# by the server name that the client sends. The Gateway is yours; the operator makes the TLSRoutes.
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: behind-a-gateway
spec:
  replicas: 3
  storage: {size: 1Gi}
  tls: {enabled: true}
  listeners:
    - name: internal
      port: 9092
      authentication: {type: none}

    # Clients bootstrap from bootstrap.kafka.example.com:443, and then connect to broker-1, broker-2 and broker-3.
    - name: external
      port: 9094
      type: tlsroute # on OpenShift, use `route` and omit parentRefs
      tls: true
      authentication: {type: scram}
      parentRefs:
        - name: kafka
          namespace: gateways
          sectionName: tls # the name of the Gateway's TLS passthrough listener
      bootstrap:
        host: bootstrap.kafka.example.com
      advertised:
        hostTemplate: broker-{nodeId}.kafka.example.com
        portTemplate: "443"
