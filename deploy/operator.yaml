---
# Source: quorate-operator/templates/pdb.yaml
# A drain of Kubernetes nodes leaves one of them.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate-operator

---
# Source: quorate-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
# The pod asks for its token itself.
automountServiceAccountToken: false

---
# Source: quorate-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-system-quorate-operator
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
rules:
  # What people ask for: read by every pass, watched so that a change begins one. Patch: to end what was
  # allowed once (annotations quorate.dev/unbind and quorate.dev/approved); the spec is never written.
  - apiGroups: [quorate.dev]
    resources: [brokerclusters]
    verbs: [get, list, watch, patch]
  # What it reports to them.
  - apiGroups: [quorate.dev]
    resources: [brokerclusters/status]
    verbs: [patch]
  # Topics and users as resources, the same way. Patch: the finalizers of users, and of topics where
  # `whenDeleted: Delete` asks for it.
  - apiGroups: [quorate.dev]
    resources: [brokertopics, brokerusers]
    verbs: [list, watch, patch]
  # In a cluster with authentication, the operator declares one user for each processor.
  - apiGroups: [quorate.dev]
    resources: [brokerusers]
    verbs: [create, delete]
  # What people read about them.
  - apiGroups: [quorate.dev]
    resources: [brokertopics/status, brokerusers/status]
    verbs: [patch]
  # Backups. Create and delete: those of a schedule. Deleting the resource deletes no stored backup.
  - apiGroups: [quorate.dev]
    resources: [brokerbackups]
    verbs: [list, watch, create, delete]
  # The progress and the result of a backup.
  - apiGroups: [quorate.dev]
    resources: [brokerbackups/status]
    verbs: [patch]
  # The objects that a cluster is made of: compared, made and changed by server-side apply (create is what
  # an apply of a new object needs). Never deleted: they go with their BrokerCluster, by owner references.
  - apiGroups: [""]
    resources: [serviceaccounts, configmaps]
    verbs: [list, watch, create, patch]
  # The same for brokers and flanking nodes. Delete: a set that has to be made anew, without its pods, for
  # volumes of another kind (storage.replace: Guided).
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list, watch, create, patch, delete]
  # The last spec that could be read. Delete: those before it.
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [list, create, patch, delete]
  # The same for what holds no data and runs no pods. Delete: what is not asked for any more, here the
  # Services of a listener that went.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch, create, patch, delete]
  # How many brokers a drain of Kubernetes nodes may take at a time. Delete: where that is not wanted.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch, create, patch, delete]
  # Who may reach which port of a node.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [list, watch, create, patch, delete]
  # How many flanking nodes there are, where `flanking.autoscaling` says so.
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list, watch, create, patch, delete]
  # What is scraped, where `metrics.podMonitor` says so.
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors]
    verbs: [list, create, patch, delete]
  # How a Gateway finds the brokers of a listener of type tlsroute.
  - apiGroups: [gateway.networking.k8s.io]
    resources: [tlsroutes]
    verbs: [list, create, patch, delete]
  # How OpenShift's router does, for one of type route.
  - apiGroups: [route.openshift.io]
    resources: [routes]
    verbs: [list, create, patch, delete]
  # With host names that the spec asks for; the router gives others by itself.
  - apiGroups: [route.openshift.io]
    resources: [routes/custom-host]
    verbs: [create, update]
  # Pods are made by Kubernetes. Patch: the leader's label, what a broker reads from its pod (rack, addresses).
  # Delete: a restart.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, patch, delete]
  # Claims are made by Kubernetes, too. Patch: growing, labels, marks against pruning, whose data is on
  # them. Delete: those of brokers that have left, where storage.retention.whenScaled says so, and those
  # that are given up.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, patch, delete]
  # What happened, for `kubectl describe`; and why Kubernetes refuses to make pods.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, list]
---
# Source: quorate-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-system-quorate-operator
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-system-quorate-operator
subjects:
  - {"kind":"ServiceAccount","name":"quorate-operator","namespace":"quorate-system"}

---
# Source: quorate-operator/templates/rbac.yaml
# Which of several operators is active.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
rules:
  # There is none before the first operator; a create cannot be restricted to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # Who holds it, and renewing it.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorate-operator]
    verbs: [get, patch]
---
# Source: quorate-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-operator-lease
subjects:
  - {"kind":"ServiceAccount","name":"quorate-operator","namespace":"quorate-system"}
---
# Source: quorate-operator/templates/service.yaml
# For whoever scrapes /metrics.
apiVersion: v1
kind: Service
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
spec:
  selector:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
  ports:
    - {name: http, port: 8080, targetPort: http}

---
# Source: quorate-operator/templates/deployment.yaml
# One of them is active, the others stand by: a Lease says which.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.2.0
spec:
  replicas: 2
  progressDeadlineSeconds: 120
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate-operator
        app.kubernetes.io/instance: quorate-operator
    spec:
      serviceAccountName: quorate-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true # the image names a user, or the platform assigns one
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: "quorate-operator:0.2.0"
          imagePullPolicy: IfNotPresent
          env:
            - {name: QUORATE_OPERATOR_NAMESPACES, value: ""}
            - {name: QUORATE_OPERATOR_BROKER_REPOSITORY, value: "quorate-broker"}
            - {name: QUORATE_OPERATOR_BROKER_TAG, value: "0.2.0"}
            - {name: QUORATE_OPERATOR_LOG_LEVEL, value: "info"}
            - {name: QUORATE_OPERATOR_ROLLOUTS, value: "1"}
            - {name: QUORATE_OPERATOR_HTTP_PORT, value: "8080"}
            - {name: QUORATE_OPERATOR_LEASE_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: QUORATE_OPERATOR_LEASE_NAME, value: "quorate-operator"}
            - {name: QUORATE_OPERATOR_POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports:
            - {name: http, containerPort: 8080}
          # A machine that is busy may take a minute to start Python: no reason to begin anew.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 180
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 16Mi}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate-operator
              app.kubernetes.io/instance: quorate-operator
