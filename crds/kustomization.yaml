apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - quorate.dev_brokerclusters.yaml
  - quorate.dev_brokertopics.yaml
  - quorate.dev_brokerusers.yaml
  - quorate.dev_brokerbackups.yaml
  - quorate.dev_brokermirrors.yaml
  - quorate-view.yaml
  - quorate-edit.yaml
