# Flux installs the CRDs and then the operator. It never deletes the CRDs.
#
# The names and the namespace of the releases are those of docs/guides/install.md. With Flux's default names, such as
# quorate-system-quorate-operator, an existing installation would get a second operator.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: quorate
  namespace: flux-system
spec:
  interval: 10m
  url: https://git.example.com/streaming/quorate.git
  ref: {branch: main}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: quorate-crds
  namespace: flux-system
spec:
  interval: 10m
  releaseName: quorate-crds
  targetNamespace: quorate-system
  storageNamespace: quorate-system
  install: {createNamespace: true}
  chart:
    spec:
      chart: charts/quorate-crds
      sourceRef: {kind: GitRepository, name: quorate}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: quorate-operator
  namespace: flux-system
spec:
  interval: 10m
  releaseName: quorate-operator
  targetNamespace: quorate-system
  storageNamespace: quorate-system
  dependsOn:
    - name: quorate-crds
  chart:
    spec:
      chart: charts/quorate-operator
      sourceRef: {kind: GitRepository, name: quorate}
  values:
    replicas: 2
    image: {repository: registry.example.com/quorate-operator}
    brokerImage: {repository: registry.example.com/quorate-broker}
