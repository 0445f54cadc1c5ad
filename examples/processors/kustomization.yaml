# Creates or updates the ConfigMap `rules` from rules.py: kubectl apply -k examples/processors
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
configMapGenerator:
  - name: rules
    files: [rules.py]
    options:
      disableNameSuffixHash: true # the processor reloads its code, so the name can stay the same
