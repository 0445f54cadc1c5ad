# Adds a processor to the cluster of quickstart.yaml. See docs/guides/log-alerts.md.
spec:
  flanking:
    replicas: 3
    processors:
      - name: alerts
        function: rules:alert
        source: {configMap: rules}
        input: [logs]
        output: [alerts]
        exactlyOnce: true
  config:
    dashboard.records.enable: "true"
    proxy.records.enable: "true"
