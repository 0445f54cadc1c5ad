# Three brokers and two flanking nodes, open to everybody inside the Kubernetes cluster.
#
#   kubectl apply -f examples/quickstart.yaml
#   kubectl wait brokercluster/quickstart --for=condition=Ready --timeout=3m
#
# Kafka clients connect to quickstart-bootstrap:9092, and HTTP clients to http://quickstart-proxy:8082.
apiVersion: quorate.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: quickstart
spec:
  replicas: 3
  flanking:
    replicas: 2
  storage:
    size: 1Gi
  listeners:
    - name: internal
      port: 9092
      authentication:
        type: none # required; none: whoever can connect to this port has full access
