# A processor with all its fields. See docs/guides/processors-on-kubernetes.md.
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: processors
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: internal, port: 9092, authentication: {type: none}}
  flanking:
    replicas: 3
    processors:
      - name: enrich
        function: enrich:add_customer
        source: {configMap: enrich, image: registry.example.com/my-processors:1}
        input: [orders]
        output: [enriched-orders]
        exactlyOnce: true
        startFrom: latest
        retries: 5
        retryBackoffMs: 500
        timeoutMs: 10000
        deadLetterTopic: rejected-orders
        resources:
          requests: {cpu: 100m, memory: 128Mi}
          limits: {cpu: "1", memory: 512Mi}
        env: [{name: CUSTOMERS_URL, value: "http://customers"}]
