# A topic that keeps old records in the cluster's object store (docs/guides/tiered-storage.md).
apiVersion: quorate.dev/v1alpha1
kind: BrokerTopic
metadata:
  name: clicks
spec:
  clusterRef:
    name: orders
  partitions: 3
  config:
    remote.storage.enable: true
    local.retention.ms: 3600000 # one hour on the disks
    retention.ms: 31536000000 # one year in total
