# Deploys BrokerClusters from a folder of manifests. Flux reads their conditions automatically (kstatus).
# The expressions below also make Flux treat a hibernated cluster as healthy.
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: broker-clusters
  namespace: flux-system
spec:
  interval: 10m
  retryInterval: 1m # retries until the CRDs are installed
  sourceRef: {kind: GitRepository, name: quorate}
  path: ./examples/gitops/flux/clusters
  prune: true
  wait: true
  timeout: 10m
  healthCheckExprs:
    - apiVersion: quorate.dev/v1alpha1
      kind: BrokerCluster
      inProgress: >-
        status.observedGeneration != metadata.generation ||
        status.conditions.exists(c, c.type == 'Reconciling' && c.status == 'True')
      failed: status.conditions.exists(c, c.type == 'Stalled' && c.status == 'True')
      current: >-
        status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason == 'Hibernated'))
