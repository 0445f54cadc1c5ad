# Part of the roles `edit` and `admin`, by its labels: who may make workloads in a namespace may make, change, scale and
# delete its clusters, topics, users, backups and mirrors. The status is the operator's alone.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [brokerclusters, brokertopics, brokerusers, brokerbackups, brokermirrors]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [quorate.dev]
    resources: [brokerclusters/scale]
    verbs: [update, patch]
