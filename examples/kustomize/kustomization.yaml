# The operator from a registry of your own:
#
#   kubectl apply --server-side -k examples/kustomize
#   kubectl delete -k examples/kustomize --selector app.kubernetes.io/name=quorate-operator
#
# Always delete with the selector. Without it, kubectl also deletes the CRDs, and with them every cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../deploy
images:
  - {name: quorate-operator, newName: registry.example.com/quorate-operator, newTag: 0.7.0}
patches:
  # The image of brokers is a setting of the operator, so `images` does not reach it. Merged by name: a second
  # entry of the same name would be dropped by `kubectl apply`.
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: quorate-operator, namespace: quorate-system}
      spec:
        template:
          spec:
            containers:
              - name: operator
                env:
                  - {name: QUORATE_OPERATOR_BROKER_REPOSITORY, value: registry.example.com/quorate-broker}
                  - {name: QUORATE_OPERATOR_BROKER_TAG, value: 0.7.0}
