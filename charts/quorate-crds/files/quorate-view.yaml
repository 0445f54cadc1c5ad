# Part of the roles `view`, `edit` and `admin`, by its labels: who may look into a namespace may see its clusters, topics, users, backups and mirrors.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-cluster-reader: "true" # OpenShift's
    servicebinding.io/controller: "true" # ServiceBindings find the Secret of a BrokerUser
rules:
  - apiGroups: [quorate.dev]
    resources:
      - brokerclusters
      - brokerclusters/status
      - brokerclusters/scale
      - brokertopics
      - brokertopics/status
      - brokerusers
      - brokerusers/status
      - brokerbackups
      - brokerbackups/status
      - brokermirrors
      - brokermirrors/status
    verbs: [get, list, watch]
