# One backup of the cluster in cluster.yaml.
apiVersion: quorate.dev/v1alpha1
kind: BrokerBackup
metadata:
  name: before-upgrade
spec:
  clusterRef:
    name: orders
