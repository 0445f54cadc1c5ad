spec:
  tls:
    httpProxy: Required
    schemaRegistry: Required
  listeners:
    - name: clients
      port: 9093
      tls: true
      authentication:
        type: scram
