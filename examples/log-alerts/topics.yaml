# The input and the output of the processor in cluster-patch.yaml.
apiVersion: quorate.dev/v1alpha1
kind: BrokerTopic
metadata:
  name: logs
spec:
  clusterRef:
    name: quickstart
  partitions: 6 # up to six flanking nodes can share the work
---
apiVersion: quorate.dev/v1alpha1
kind: BrokerTopic
metadata:
  name: alerts
spec:
  clusterRef:
    name: quickstart
  partitions: 1
