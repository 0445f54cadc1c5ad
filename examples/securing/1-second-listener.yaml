# TLS, and a second listener beside the one that clients use. Nothing is refused yet.
spec:
  tls:
    enabled: true
    httpProxy: Optional # HTTP clients can still connect without TLS
    schemaRegistry: Optional
  authorization:
    mode: LogOnly
  listeners:
    - name: internal
      port: 9092
      authentication:
        type: none
    - name: clients
      port: 9093
      tls: true
      authentication:
        type: scram
