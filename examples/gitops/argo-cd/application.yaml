# Argo CD deploys the operator and one cluster from a Git repository that holds these charts.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: quorate-crds
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "-2"
spec:
  project: default
  source:
    repoURL: https://git.example.com/streaming/quorate.git
    targetRevision: main
    path: charts/quorate-crds
  destination:
    server: https://kubernetes.default.svc
    namespace: quorate-system
  syncPolicy:
    automated: {prune: false, selfHeal: true} # pruning the CRDs would delete all clusters
    syncOptions: [CreateNamespace=true, ServerSideApply=true]
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: quorate-operator
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  project: default
  source:
    repoURL: https://git.example.com/streaming/quorate.git
    targetRevision: main
    path: charts/quorate-operator
    helm:
      valuesObject:
        image: {repository: registry.example.com/quorate-operator}
        brokerImage: {repository: registry.example.com/quorate-broker}
  destination:
    server: https://kubernetes.default.svc
    namespace: quorate-system
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    syncOptions: [CreateNamespace=true]
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: orders
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example.com/streaming/quorate.git
    targetRevision: main
    path: charts/quorate-cluster
    helm:
      valuesObject:
        replicas: 3
        storage: {size: 10Gi}
  destination:
    server: https://kubernetes.default.svc
    namespace: shop
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    syncOptions: [CreateNamespace=true]
