# Generated from operator/src/quorate_operator/model/ by `make generate`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: brokerclusters.quorate.dev
spec:
  group: quorate.dev
  names:
    kind: BrokerCluster
    listKind: BrokerClusterList
    plural: brokerclusters
    singular: brokercluster
    shortNames:
    - bc
    categories:
    - quorate
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: State
      type: string
      jsonPath: .status.summary
    - name: Brokers
      type: string
      jsonPath: .status.readyText
    - name: Updated
      type: string
      jsonPath: .status.updatedText
    - name: Leader
      type: string
      jsonPath: .status.leader.pod
    - name: Version
      type: string
      jsonPath: .status.version
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Flanking
      type: integer
      jsonPath: .status.flanking.ready
      priority: 1
    - name: Epoch
      type: integer
      jsonPath: .status.leader.epoch
      priority: 1
    - name: ClusterID
      type: string
      jsonPath: .status.clusterId
      priority: 1
    - name: Listeners
      type: string
      jsonPath: .status.listeners[*].bootstrapServers
      priority: 1
    - name: Operator
      type: string
      jsonPath: .status.operator
      priority: 1
    - name: LastBackup
      type: date
      jsonPath: .status.backup.lastBackupTime
      priority: 1
    subresources:
      status: {}
      scale:
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
        labelSelectorPath: .status.selector
    schema:
      openAPIV3Schema:
        type: object
        description: A cluster of Quorate brokers.
        required:
        - spec
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: Specification of the desired state of the cluster.
            type: object
            properties:
              version:
                description: Version of the brokers, which is the tag of their image. Defaults to the
                  operator's version when the cluster is created, and stays when the operator is upgraded.
                type: string
                maxLength: 63
                minLength: 1
                pattern: ^[A-Za-z0-9_][-A-Za-z0-9_.]*$
              metadataVersion:
                description: Upper limit for the feature level (Kafka's metadata.version), which otherwise
                  rises for good once all brokers run a new version. To keep a rollback possible, set
                  it to the current level before you upgrade.
                type: integer
                minimum: 1
                maximum: 1000
              image:
                description: Container image of the brokers and flanking nodes.
                type: object
                properties:
                  repository:
                    description: Image repository, without a tag. Defaults to the operator's setting.
                    type: string
                    maxLength: 255
                    minLength: 1
                  tag:
                    description: Image tag. Takes precedence over `version`.
                    type: string
                    maxLength: 128
                    minLength: 1
                  pullPolicy:
                    description: Pull policy. One of Always, IfNotPresent, Never. Defaults to IfNotPresent.
                    type: string
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                  pullSecrets:
                    description: Names of the image pull Secrets, in the same namespace.
                    type: array
                    items:
                      type: string
                      maxLength: 253
                      minLength: 1
                    maxItems: 8
              replicas:
                description: Number of brokers in the default pool. Defaults to its last value, or 3.
                type: integer
                minimum: 0
                maximum: 99
                x-kubernetes-validations:
                - message: replicas must be between 1 and 99, or 0 if a pool has brokers
                  rule: self >= 0 && self <= 99
              pools:
                description: Pools besides the default pool, from which they inherit none of these fields.
                  The operator drains a pool that you remove.
                type: array
                items:
                  type: object
                  properties:
                    name:
                      description: Name of the pool. Cannot be changed.
                      type: string
                      maxLength: 32
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    firstNodeId:
                      description: First of the brokers' consecutive IDs, such as 11. Cannot be changed.
                      type: integer
                      minimum: 2
                      maximum: 99
                    replicas:
                      description: Number of brokers.
                      type: integer
                      minimum: 0
                      maximum: 98
                    storage:
                      description: Volumes of the pool, with the same meaning as in `spec.storage`.
                      type: object
                      properties:
                        size:
                          description: Size of each volume. Can be increased.
                          type: string
                          maxLength: 32
                          minLength: 1
                          pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                        maxSize:
                          description: Limit of automatic expansion.
                          type: string
                          maxLength: 32
                          minLength: 1
                          pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                        class:
                          description: Name of the StorageClass. Cannot be changed.
                          type: string
                          maxLength: 253
                          minLength: 1
                        volumeAttributesClass:
                          description: Name of the VolumeAttributesClass.
                          type: string
                          maxLength: 253
                          minLength: 1
                      required:
                      - size
                      x-kubernetes-validations:
                      - message: 'the storage.class of a pool cannot be changed: move to a new pool'
                        rule: has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class
                          == oldSelf.class)
                      - message: storage.volumeAttributesClass may be changed but not removed
                        rule: has(self.volumeAttributesClass) || !has(oldSelf.volumeAttributesClass)
                      - message: 'storage.maxSize must be at least storage.size: raise maxSize'
                        rule: '!has(self.maxSize) || quantity(self.maxSize).compareTo(quantity(self.size))
                          >= 0'
                    resources:
                      description: As `spec.resources`.
                      type: object
                      properties:
                        requests:
                          description: As in spec.resources.
                          type: object
                          maxProperties: 16
                          additionalProperties:
                            pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                            x-kubernetes-int-or-string: true
                        limits:
                          description: As in spec.resources.
                          type: object
                          maxProperties: 16
                          additionalProperties:
                            pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                            x-kubernetes-int-or-string: true
                    scheduling:
                      description: As `spec.scheduling`.
                      type: object
                      properties:
                        affinity:
                          description: As in spec.scheduling.
                          type: object
                          maxProperties: 64
                          x-kubernetes-preserve-unknown-fields: true
                        tolerations:
                          description: As in spec.scheduling.
                          type: array
                          items:
                            type: object
                            maxProperties: 64
                            x-kubernetes-preserve-unknown-fields: true
                          maxItems: 32
                        topologySpreadConstraints:
                          description: As in spec.scheduling.
                          type: array
                          items:
                            type: object
                            maxProperties: 64
                            x-kubernetes-preserve-unknown-fields: true
                          maxItems: 8
                        priorityClassName:
                          description: As in spec.scheduling.
                          type: string
                          maxLength: 253
                          minLength: 1
                        nodeSelector:
                          description: As in spec.scheduling.
                          type: object
                          maxProperties: 16
                          additionalProperties:
                            type: string
                            maxLength: 63
                  required:
                  - name
                  - firstNodeId
                  - replicas
                  - storage
                  x-kubernetes-validations:
                  - message: 'the firstNodeId of a pool cannot be changed: move to a new pool'
                    rule: self.firstNodeId == oldSelf.firstNodeId
                  - message: 'the node IDs of a pool must end at 99 or lower: lower its replicas'
                    rule: self.firstNodeId + self.replicas <= 100
                maxItems: 16
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: 'a pool cannot be renamed: restore its name, or also change firstNodeId to
                    move the data to new brokers'
                  rule: self.all(a, oldSelf.all(b, a.name == b.name || a.firstNodeId != b.firstNodeId))
              flanking:
                description: 'Flanking nodes: stateless nodes that serve the HTTP Proxy. They store no
                  data and never vote, so they can be added or removed at any time.'
                type: object
                properties:
                  replicas:
                    description: Number of flanking nodes, unless `autoscaling` is set. Defaults to 0,
                      or to 1 with `tables`.
                    type: integer
                    minimum: 0
                    maximum: 899
                  autoscaling:
                    description: HorizontalPodAutoscaler that scales the flanking nodes by their CPU usage.
                      Cannot be combined with `replicas`.
                    type: object
                    properties:
                      minReplicas:
                        description: Minimum number of flanking nodes.
                        type: integer
                        minimum: 1
                        maximum: 899
                      maxReplicas:
                        description: Maximum number of flanking nodes.
                        type: integer
                        minimum: 1
                        maximum: 899
                      targetCpuUtilization:
                        description: Target average CPU utilization of the flanking nodes, as a percentage
                          of `flanking.resources.requests.cpu`. Additional containers in their pods are
                          not counted.
                        type: integer
                        minimum: 1
                        maximum: 1000
                    required:
                    - minReplicas
                    - maxReplicas
                    - targetCpuUtilization
                    x-kubernetes-validations:
                    - message: 'autoscaling.minReplicas must be at most autoscaling.maxReplicas: lower
                        minReplicas or raise maxReplicas'
                      rule: self.minReplicas <= self.maxReplicas
                  resources:
                    description: Compute resources of the HTTP Proxy container.
                    type: object
                    properties:
                      requests:
                        description: As in spec.resources.
                        type: object
                        maxProperties: 16
                        additionalProperties:
                          pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                          x-kubernetes-int-or-string: true
                      limits:
                        description: As in spec.resources.
                        type: object
                        maxProperties: 16
                        additionalProperties:
                          pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                          x-kubernetes-int-or-string: true
                  scheduling:
                    description: Scheduling constraints. By default, pods spread over zones and hosts
                      where possible.
                    type: object
                    properties:
                      affinity:
                        description: As in spec.scheduling.
                        type: object
                        maxProperties: 64
                        x-kubernetes-preserve-unknown-fields: true
                      tolerations:
                        description: As in spec.scheduling.
                        type: array
                        items:
                          type: object
                          maxProperties: 64
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                      topologySpreadConstraints:
                        description: As in spec.scheduling.
                        type: array
                        items:
                          type: object
                          maxProperties: 64
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 8
                      priorityClassName:
                        description: As in spec.scheduling.
                        type: string
                        maxLength: 253
                        minLength: 1
                      nodeSelector:
                        description: As in spec.scheduling.
                        type: object
                        maxProperties: 16
                        additionalProperties:
                          type: string
                          maxLength: 63
                  template:
                    description: Fields to add to the pods of flanking nodes. They are merged with `spec.template`.
                      If both set the same field, the value for flanking nodes is used.
                    type: object
                    properties:
                      pod:
                        description: As in spec.template.
                        type: object
                        properties:
                          metadata:
                            description: As in spec.template.
                            type: object
                            properties:
                              labels:
                                description: As in spec.template.
                                type: object
                                maxProperties: 32
                                x-kubernetes-validations:
                                - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance
                                    and managed-by are reserved: choose another key'
                                  rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                                    'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                              annotations:
                                description: As in spec.template.
                                type: object
                                maxProperties: 32
                                x-kubernetes-validations:
                                - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are
                                    reserved: choose another key'
                                  rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                                additionalProperties:
                                  type: string
                                  maxLength: 4096
                          spec:
                            description: As in spec.template.
                            type: object
                            properties:
                              terminationGracePeriodSeconds:
                                description: As in spec.template.
                                type: integer
                                minimum: 30
                                maximum: 3600
                              serviceAccountName:
                                description: As in spec.template.
                                type: string
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              runtimeClassName:
                                description: As in spec.template.
                                type: string
                                maxLength: 253
                                minLength: 1
                              schedulerName:
                                description: As in spec.template.
                                type: string
                                maxLength: 253
                                minLength: 1
                              dnsConfig:
                                description: As in spec.template.
                                type: object
                                maxProperties: 64
                                x-kubernetes-preserve-unknown-fields: true
                              hostAliases:
                                description: As in spec.template.
                                type: array
                                items:
                                  type: object
                                  maxProperties: 64
                                  x-kubernetes-preserve-unknown-fields: true
                                maxItems: 32
                              hostUsers:
                                description: As in spec.template.
                                type: boolean
                              securityContext:
                                description: As in spec.template.
                                type: object
                                properties:
                                  runAsUser:
                                    description: As in spec.template.
                                    type: integer
                                    minimum: 1
                                    maximum: 2147483647
                                  runAsGroup:
                                    description: As in spec.template.
                                    type: integer
                                    minimum: 1
                                    maximum: 2147483647
                                  fsGroup:
                                    description: As in spec.template.
                                    type: integer
                                    minimum: 1
                                    maximum: 2147483647
                                  supplementalGroups:
                                    description: As in spec.template.
                                    type: array
                                    items:
                                      type: integer
                                      minimum: 1
                                      maximum: 2147483647
                                    maxItems: 32
                                  seLinuxOptions:
                                    description: As in spec.template.
                                    type: object
                                    maxProperties: 64
                                    x-kubernetes-preserve-unknown-fields: true
                                  seccompProfile:
                                    description: As in spec.template.
                                    type: object
                                    maxProperties: 64
                                    x-kubernetes-preserve-unknown-fields: true
                                  appArmorProfile:
                                    description: As in spec.template.
                                    type: object
                                    maxProperties: 64
                                    x-kubernetes-preserve-unknown-fields: true
                              initContainers:
                                description: As in spec.template.
                                type: array
                                items:
                                  type: object
                                  properties:
                                    name:
                                      description: As in spec.template.
                                      type: string
                                      maxLength: 63
                                      minLength: 1
                                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                    image:
                                      description: As in spec.template.
                                      type: string
                                      maxLength: 512
                                      minLength: 1
                                  required:
                                  - name
                                  - image
                                  x-kubernetes-preserve-unknown-fields: true
                                  x-kubernetes-validations:
                                  - message: 'containers called broker and flanking are reserved for the
                                      operator: choose another name'
                                    rule: '!(self.name in [''broker'', ''flanking''])'
                                maxItems: 8
                                x-kubernetes-list-map-keys:
                                - name
                                x-kubernetes-list-type: map
                              containers:
                                description: As in spec.template.
                                type: array
                                items:
                                  type: object
                                  properties:
                                    name:
                                      description: As in spec.template.
                                      type: string
                                      maxLength: 63
                                      minLength: 1
                                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                    image:
                                      description: As in spec.template.
                                      type: string
                                      maxLength: 512
                                      minLength: 1
                                  required:
                                  - name
                                  - image
                                  x-kubernetes-preserve-unknown-fields: true
                                  x-kubernetes-validations:
                                  - message: 'containers called broker and flanking are reserved for the
                                      operator: choose another name'
                                    rule: '!(self.name in [''broker'', ''flanking''])'
                                maxItems: 8
                                x-kubernetes-list-map-keys:
                                - name
                                x-kubernetes-list-type: map
                              volumes:
                                description: As in spec.template.
                                type: array
                                items:
                                  type: object
                                  properties:
                                    name:
                                      description: As in spec.template.
                                      type: string
                                      maxLength: 63
                                      minLength: 1
                                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                  required:
                                  - name
                                  x-kubernetes-preserve-unknown-fields: true
                                  x-kubernetes-validations:
                                  - message: 'the volume names ''data'', ''config'', ''tmp'' and ''told''
                                      are reserved for the operator: choose another name'
                                    rule: '!(self.name in [''data'', ''config'', ''tmp'', ''told''])'
                                maxItems: 16
                                x-kubernetes-list-map-keys:
                                - name
                                x-kubernetes-list-type: map
                      container:
                        description: As in spec.template.
                        type: object
                        properties:
                          env:
                            description: As in spec.template.
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  description: As in spec.template.
                                  type: string
                                  maxLength: 253
                                  minLength: 1
                              required:
                              - name
                              x-kubernetes-preserve-unknown-fields: true
                              x-kubernetes-validations:
                              - message: 'environment variables that begin with QUORATE_ are reserved
                                  for broker settings: set the value in spec.config instead'
                                rule: '!self.name.startsWith(''QUORATE_'')'
                            maxItems: 64
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                          volumeMounts:
                            description: As in spec.template.
                            type: array
                            items:
                              type: object
                              maxProperties: 64
                              x-kubernetes-preserve-unknown-fields: true
                            maxItems: 16
                          securityContext:
                            description: As in spec.template.
                            type: object
                            properties:
                              runAsUser:
                                description: As in spec.template.
                                type: integer
                                minimum: 1
                                maximum: 2147483647
                            x-kubernetes-preserve-unknown-fields: true
                  processors:
                    description: Python functions that process records. Each has its own container on
                      every flanking node, and the nodes share the input partitions.
                    type: array
                    items:
                      type: object
                      properties:
                        name:
                          description: Name of the processor. Its container is `processor-NAME`, and its
                            consumer group is `quorate-processor.NAME`.
                          type: string
                          maxLength: 40
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        function:
                          description: Function to call, as `MODULE:FUNCTION`.
                          type: string
                          maxLength: 200
                          x-kubernetes-validations:
                          - message: function must have the form MODULE:FUNCTION, for example rules:alert
                              for the function alert in rules.py
                            rule: self.matches('^([A-Za-z_][A-Za-z0-9_]*[.])*[A-Za-z_][A-Za-z0-9_]*:[A-Za-z_][A-Za-z0-9_]*$')
                        source:
                          description: Location of the processor's code. If both fields are set, the code
                            in the ConfigMap runs in the image.
                          type: object
                          properties:
                            configMap:
                              description: Name of a ConfigMap in the same namespace whose keys are Python
                                files, for example rules.py. Changes take effect within about a minute,
                                without a restart of the pods.
                              type: string
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                            image:
                              description: Container image with the code or its dependencies, built from
                                the brokers' image. Defaults to the brokers' image.
                              type: string
                              maxLength: 512
                              pattern: ^\S+$
                          x-kubernetes-validations:
                          - message: 'a processor needs code: set source.configMap, source.image or both'
                            rule: has(self.configMap) || has(self.image)
                        input:
                          description: Topics to read.
                          type: array
                          items:
                            type: string
                            maxLength: 249
                            minLength: 1
                            pattern: ^[a-zA-Z0-9._-]+$
                          maxItems: 16
                          minItems: 1
                        output:
                          description: Topics that the function may write to. The first topic is the default.
                          type: array
                          items:
                            type: string
                            maxLength: 249
                            minLength: 1
                            pattern: ^[a-zA-Z0-9._-]+$
                          maxItems: 16
                        exactlyOnce:
                          description: Whether output records and input offsets are committed in one transaction.
                            Defaults to false, which processes each record at least once.
                          type: boolean
                        keepTimestamps:
                          description: Whether results get the timestamp of their input record. Defaults
                            to false.
                          type: boolean
                        decode:
                          description: Whether `record.json()` returns the value decoded by its schema.
                            Requires `schemaRegistry.enabled`. Defaults to false.
                          type: boolean
                        startFrom:
                          description: Where to start in a partition without a committed offset. Defaults
                            to earliest.
                          type: string
                          enum:
                          - earliest
                          - latest
                        retries:
                          description: Retries before a record goes to the dead-letter topic. Defaults
                            to 3.
                          type: integer
                          minimum: 0
                          maximum: 100
                        retryBackoffMs:
                          description: Delay before the first retry. It doubles with each retry. Defaults
                            to 100.
                          type: integer
                          minimum: 0
                          maximum: 60000
                        timeoutMs:
                          description: Time limit of one call of the function. Defaults to 30000.
                          type: integer
                          minimum: 100
                          maximum: 240000
                        deadLetterTopic:
                          description: Topic for records that could not be processed. The processor creates
                            it if it is missing. Defaults to `NAME-dead-letters`.
                          type: string
                          maxLength: 249
                          minLength: 1
                          pattern: ^[a-zA-Z0-9._-]+$
                        resources:
                          description: Compute resources of the processor's container. Defaults to requests
                            of 10m CPU and 96Mi of memory, and limits of 1 CPU and 256Mi of memory.
                          type: object
                          properties:
                            requests:
                              description: As in spec.resources.
                              type: object
                              maxProperties: 16
                              additionalProperties:
                                pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                                x-kubernetes-int-or-string: true
                            limits:
                              description: As in spec.resources.
                              type: object
                              maxProperties: 16
                              additionalProperties:
                                pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                                x-kubernetes-int-or-string: true
                        env:
                          description: Environment variables of the function. If a variable refers to
                            a missing Secret, ConfigMap or key, the processor waits for it, unless the
                            reference is `optional`. A changed value reloads the function.
                          type: array
                          items:
                            type: object
                            properties:
                              name:
                                description: Name of the variable. The prefix QUORATE_ is reserved.
                                type: string
                                maxLength: 253
                                minLength: 1
                            required:
                            - name
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - message: 'environment variables that begin with QUORATE_ are reserved for
                                broker settings: set the value in spec.config instead'
                              rule: '!self.name.startsWith(''QUORATE_'')'
                          maxItems: 32
                          x-kubernetes-list-map-keys:
                          - name
                          x-kubernetes-list-type: map
                      required:
                      - name
                      - function
                      - source
                      - input
                      x-kubernetes-validations:
                      - message: 'a processor cannot write to a topic that it reads, because it would
                          process its own records forever: remove the topic from input or output'
                        rule: '!has(self.output) || self.input.all(topic, !(topic in self.output))'
                      - message: 'a processor cannot read its own dead-letter topic: set deadLetterTopic
                          to a topic that is not in input'
                        rule: '!((has(self.deadLetterTopic) ? self.deadLetterTopic : self.name + ''-dead-letters'')
                          in self.input)'
                    maxItems: 16
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  containers:
                    description: Additional containers in each flanking node's pod, for example Kafka
                      clients. They get the environment variables QUORATE_BOOTSTRAP_SERVERS and QUORATE_PROXY_URL,
                      and the same defaults as `template.pod.spec.containers`.
                    type: array
                    items:
                      type: object
                      properties:
                        name:
                          description: Unique name, other than broker and flanking.
                          type: string
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        image:
                          description: Container image.
                          type: string
                          maxLength: 512
                          minLength: 1
                      required:
                      - name
                      - image
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - message: 'containers called broker and flanking are reserved for the operator:
                          choose another name'
                        rule: '!(self.name in [''broker'', ''flanking''])'
                    maxItems: 8
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: 'flanking.replicas and flanking.autoscaling are mutually exclusive: remove
                    one of the two fields'
                  rule: '!(has(self.replicas) && has(self.autoscaling))'
                - message: flanking.autoscaling requires flanking.resources.requests.cpu, because the
                    autoscaler measures CPU usage as a percentage of that request
                  rule: '!has(self.autoscaling) || (has(self.resources) && has(self.resources.requests)
                    && ''cpu'' in self.resources.requests)'
              schemaRegistry:
                description: Built-in schema registry for Avro, Protobuf and JSON Schema.
                type: object
                properties:
                  enabled:
                    description: Whether the nodes serve the schema registry on port 8081, behind the
                      Service NAME-registry. A change restarts the nodes, and keeps the schemas. `flanking.containers`
                      must not use that port. Defaults to false.
                    type: boolean
              config:
                description: 'Settings by Kafka''s names, such as num.partitions: strings, numbers or
                  booleans.'
                type: object
                maxProperties: 128
                properties:
                  node.id:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  node.role:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  data.dir:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rack:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  cluster.id:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  seeds:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  listeners:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.host:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.port:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  admin.host:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  admin.port:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  proxy.host:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  proxy.port:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  bootstrap.servers:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  admin.urls:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  feature.level.known:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  feature.level.raise:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  pod.info.dir:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  pod.name:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.advertised.address:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  metrics.host:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  metrics.port:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  log.level:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  log.format:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  log.loggers:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  ssl.keystore.location:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  ssl.keystore.key.location:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  ssl.truststore.location:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  ssl.client.auth:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  ssl.principal.mapping.rules:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  admin.protocol:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  admin.ssl.client.auth:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  admin.authentication.required:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  proxy.protocol:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  proxy.ssl.client.auth:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  proxy.authentication.required:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.ssl.mode:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.ssl.keystore.location:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.ssl.keystore.key.location:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.ssl.truststore.location:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  authorizer.class.name:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  authorizer.log.only:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  super.users:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  bootstrap.users.location:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  rpc.ssl.broker.subjects:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  storage.full.policy:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  registry.enable:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  registry.host:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  registry.port:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  registry.protocol:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  registry.urls:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  registry.ssl.client.auth:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  registry.authentication.required:
                    description: Not allowed.
                    x-kubernetes-int-or-string: true
                  sasl.oauthbearer.jwks.endpoint.url:
                    description: Required if a listener has the authentication type oauth.
                    x-kubernetes-int-or-string: true
                  sasl.oauthbearer.expected.issuer:
                    description: Required if a listener has the authentication type oauth.
                    x-kubernetes-int-or-string: true
                  sasl.oauthbearer.expected.audience:
                    description: Required if a listener has the authentication type oauth.
                    x-kubernetes-int-or-string: true
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: 'identity, addresses, seeds and listeners are set by the operator: remove these
                    settings from config'
                  rule: '!(has(self.node__dot__id) || has(self.node__dot__role) || has(self.data__dot__dir)
                    || has(self.rack) || has(self.cluster__dot__id) || has(self.seeds) || has(self.listeners)
                    || has(self.rpc__dot__host) || has(self.rpc__dot__port) || has(self.admin__dot__host)
                    || has(self.admin__dot__port) || has(self.proxy__dot__host) || has(self.proxy__dot__port)
                    || has(self.bootstrap__dot__servers) || has(self.admin__dot__urls) || has(self.feature__dot__level__dot__known)
                    || has(self.feature__dot__level__dot__raise) || has(self.pod__dot__info__dot__dir)
                    || has(self.pod__dot__name) || has(self.rpc__dot__advertised__dot__address) || has(self.metrics__dot__host)
                    || has(self.metrics__dot__port))'
                - message: 'log.level, log.format and log.loggers are not allowed in config: use spec.logging
                    instead'
                  rule: '!(has(self.log__dot__level) || has(self.log__dot__format) || has(self.log__dot__loggers))'
                - message: 'settings for certificates, authentication and the authorizer are not allowed
                    in config: use spec.tls, spec.listeners and spec.authorization instead'
                  rule: '!(has(self.ssl__dot__keystore__dot__location) || has(self.ssl__dot__keystore__dot__key__dot__location)
                    || has(self.ssl__dot__truststore__dot__location) || has(self.ssl__dot__client__dot__auth)
                    || has(self.ssl__dot__principal__dot__mapping__dot__rules) || has(self.admin__dot__protocol)
                    || has(self.admin__dot__ssl__dot__client__dot__auth) || has(self.admin__dot__authentication__dot__required)
                    || has(self.proxy__dot__protocol) || has(self.proxy__dot__ssl__dot__client__dot__auth)
                    || has(self.proxy__dot__authentication__dot__required) || has(self.rpc__dot__ssl__dot__mode)
                    || has(self.rpc__dot__ssl__dot__keystore__dot__location) || has(self.rpc__dot__ssl__dot__keystore__dot__key__dot__location)
                    || has(self.rpc__dot__ssl__dot__truststore__dot__location) || has(self.authorizer__dot__class__dot__name)
                    || has(self.authorizer__dot__log__dot__only) || has(self.super__dot__users) || has(self.bootstrap__dot__users__dot__location)
                    || has(self.rpc__dot__ssl__dot__broker__dot__subjects))'
                - message: 'storage.full.policy is not allowed in config: use storage.fullPolicy instead'
                  rule: '!(has(self.storage__dot__full__dot__policy))'
                - message: 'settings for the schema registry''s port are not allowed in config: use spec.schemaRegistry
                    instead'
                  rule: '!(has(self.registry__dot__enable) || has(self.registry__dot__host) || has(self.registry__dot__port)
                    || has(self.registry__dot__protocol) || has(self.registry__dot__urls) || has(self.registry__dot__ssl__dot__client__dot__auth)
                    || has(self.registry__dot__authentication__dot__required))'
              storage:
                description: Storage of the brokers. Each broker has one volume.
                type: object
                properties:
                  type:
                    description: 'Type of storage. `persistent`: a PersistentVolumeClaim per broker. `ephemeral`:
                      data is lost when the pod is deleted; for tests only. Defaults to persistent. Cannot
                      be changed.'
                    type: string
                    enum:
                    - persistent
                    - ephemeral
                  size:
                    description: 'Size of each volume, for example 10Gi. Can be increased; decreasing
                      it requires `replace: Guided`.'
                    type: string
                    maxLength: 32
                    minLength: 1
                    pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                  maxSize:
                    description: Size up to which the operator expands the volumes before they fill, for
                      example 1Ti. The operator never changes `size`, which becomes the minimum. By default,
                      volumes do not grow automatically.
                    type: string
                    maxLength: 32
                    pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                  class:
                    description: 'Name of the StorageClass. Defaults to the default StorageClass of the
                      Kubernetes cluster. Changing it requires `replace: Guided`.'
                    type: string
                    maxLength: 253
                    minLength: 1
                  volumeAttributesClass:
                    description: Name of the VolumeAttributesClass, for example to set IOPS and throughput.
                      A change is applied to volumes while they are in use. Requires Kubernetes 1.34.
                    type: string
                    maxLength: 253
                    minLength: 1
                  replace:
                    description: With `Guided`, the operator replaces volumes that have a different class
                      or are larger than `size` and `maxSize`, one at a time, and only while other brokers
                      have their partitions in sync. Defaults to Never.
                    type: string
                    enum:
                    - Never
                    - Guided
                  unbindAfter:
                    description: Time after which a volume on a missing or unready Kubernetes node is
                      replaced with an empty one, for example 30m. Requires `readNodes` in the operator's
                      Helm chart. By default, only `kubectl quorate unbind` replaces it.
                    type: string
                    maxLength: 7
                    pattern: ^[1-9][0-9]{0,5}(s|m|h|d)$
                  fullPolicy:
                    description: 'What brokers do when disk space runs low. `Refuse`: reject produce requests.
                      `DropOldest`: delete the oldest records, except in internal and compacted topics.
                      Records that a consumer group has not read are deleted last. Defaults to Refuse.'
                    type: string
                    enum:
                    - Refuse
                    - DropOldest
                  retention:
                    description: What happens to volumes that are no longer needed by a broker.
                    type: object
                    properties:
                      whenScaled:
                        description: Whether to `Retain` or `Delete` the volumes of brokers that have
                          been drained and have left the cluster. Defaults to Retain.
                        type: string
                        enum:
                        - Retain
                        - Delete
                      whenDeleted:
                        description: Whether to `Retain` or `Delete` the volumes when the BrokerCluster
                          is deleted. A new one with the same name reuses retained data. Defaults to Retain.
                        type: string
                        enum:
                        - Retain
                        - Delete
                required:
                - size
                x-kubernetes-validations:
                - message: 'storage.class cannot be changed for existing volumes. To let the operator
                    replace the volumes one at a time, set storage.replace: Guided'
                  rule: has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class == oldSelf.class)
                    || (has(self.replace) && self.replace == 'Guided')
                - message: 'storage.volumeAttributesClass may be changed but not removed: Kubernetes cannot
                    unset it on a volume'
                  rule: has(self.volumeAttributesClass) || !has(oldSelf.volumeAttributesClass)
                - message: 'storage.type cannot be changed: create a new cluster and migrate the topics
                    to it'
                  rule: '(has(self.type) ? self.type : ''persistent'') == (has(oldSelf.type) ? oldSelf.type
                    : ''persistent'')'
                - message: 'storage.class has no effect with ephemeral storage: remove it'
                  rule: '!has(self.type) || self.type != ''ephemeral'' || !has(self.class)'
                - message: 'storage.volumeAttributesClass has no effect with ephemeral storage: remove
                    it'
                  rule: '!has(self.type) || self.type != ''ephemeral'' || !has(self.volumeAttributesClass)'
                - message: 'storage.maxSize has no effect with ephemeral storage: remove it'
                  rule: '!has(self.type) || self.type != ''ephemeral'' || !has(self.maxSize)'
                - message: 'storage.maxSize must be at least storage.size: raise maxSize'
                  rule: '!has(self.maxSize) || quantity(self.maxSize).compareTo(quantity(self.size)) >=
                    0'
              objectStore:
                description: Object store for backups and tiered topics. A change restarts the brokers
                  one at a time, and moves no objects. While tiered topics have records in the store,
                  the operator applies a new location only after you have confirmed it.
                type: object
                properties:
                  url:
                    description: 'Location of the store: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`,
                      or the path of a shared volume that `template` mounts in all brokers. The bucket
                      must exist.'
                    type: string
                    maxLength: 400
                    pattern: ^((s3|gs|az)://[a-z0-9][a-z0-9._-]*|/[A-Za-z0-9_=-][A-Za-z0-9_.=-]*)(/[A-Za-z0-9_=-][A-Za-z0-9_.=-]*)*/?$
                  endpoint:
                    description: URL of the store's server. Defaults to the cloud provider's endpoint.
                    type: string
                    maxLength: 400
                    pattern: ^https?://([A-Za-z0-9._-]+|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?(/[A-Za-z0-9_./-]*)?$
                  region:
                    description: Region of the S3 bucket. Defaults to us-east-1.
                    type: string
                    maxLength: 63
                    pattern: ^[A-Za-z0-9_-]+$
                  account:
                    description: Name of the Azure storage account.
                    type: string
                    maxLength: 63
                    pattern: ^[A-Za-z0-9_-]+$
                  credentials:
                    description: Credentials for the store. Required unless the store is a directory.
                    type: object
                    properties:
                      source:
                        description: 'Source of the credentials. `Secret`: keys in `secretName`. `WorkloadIdentity`:
                          the cloud''s token or metadata service, for the pods'' ServiceAccount.'
                        type: string
                        enum:
                        - Secret
                        - WorkloadIdentity
                      secretName:
                        description: Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (S3), GOOGLE_SERVICE_ACCOUNT_KEY
                          (Google), or AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN (Azure). Changes
                          apply without a restart.
                        type: string
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    required:
                    - source
                    x-kubernetes-validations:
                    - message: 'secretName is required with source: Secret, and is not allowed with source:
                        WorkloadIdentity'
                      rule: has(self.secretName) == (self.source == 'Secret')
                  caSecretName:
                    description: Secret with additional CAs for the endpoint, or with its self-signed
                      certificate.
                    type: string
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  caSecretKey:
                    description: Key of the certificates in that Secret. Defaults to `ca.crt`.
                    type: string
                    maxLength: 253
                    pattern: ^[A-Za-z0-9_-][A-Za-z0-9_.-]*$
                  takeOwnership:
                    description: Makes a cluster that was started from copies of volumes the owner of
                      the store. Stop the original cluster first. The value must be this BrokerCluster's
                      `metadata.uid`, so it has no effect in a copy of the manifest. It acts once, and
                      restarts no broker.
                    type: string
                    maxLength: 63
                    pattern: ^[A-Za-z0-9_-]+$
                required:
                - url
                x-kubernetes-validations:
                - message: 'a bucket requires credentials: set credentials.source to Secret or WorkloadIdentity'
                  rule: self.url.startsWith('/') || has(self.credentials)
                - message: 'an Azure container requires the name of its storage account: set account'
                  rule: '!self.url.startsWith(''az://'') || has(self.account)'
              backup:
                description: Scheduled backups to `objectStore`. The first backup starts immediately.
                type: object
                properties:
                  schedule:
                    description: Cron expression with five fields, in UTC, for example `0 3 * * *`; or
                      one of @hourly, @daily, @weekly, @monthly, @yearly. Missed times result in a single
                      backup.
                    type: string
                    maxLength: 128
                    pattern: ^(@hourly|@daily|@midnight|@weekly|@monthly|@yearly|@annually|[-0-9A-Za-z*?,/]+(
                      +[-0-9A-Za-z*?,/]+){4})$
                  suspend:
                    description: Whether the schedule and the retention are suspended. Defaults to false.
                    type: boolean
                  verify:
                    description: Whether the brokers read each scheduled backup back from the store before
                      it counts as completed. Defaults to false.
                    type: boolean
                  retention:
                    description: Which scheduled backups stay in the store. A backup stays if either field
                      covers it. Without `retention`, no backup is deleted. Retention never deletes backups
                      that you have requested, or those of other clusters.
                    type: object
                    properties:
                      keepLast:
                        description: Number of the newest completed backups to keep.
                        type: integer
                        minimum: 1
                        maximum: 1000
                      keepFor:
                        description: How long to keep every backup, for example 30d.
                        type: string
                        maxLength: 7
                        pattern: ^[1-9][0-9]{0,5}(s|m|h|d)$
                    required:
                    - keepLast
                required:
                - schedule
              bootstrap:
                description: Initial contents of a new cluster. Only `recovery.ifExists` allows adding
                  this field to an existing cluster.
                type: object
                properties:
                  recovery:
                    description: Creates the cluster from a backup. By default, the newest backup of the
                      cluster with this namespace and name is restored.
                    type: object
                    properties:
                      ifExists:
                        description: Whether to create an empty cluster if the store has no backup of
                          this cluster. Defaults to false.
                        type: boolean
                      objectStore:
                        description: Store that has the backup. Defaults to `spec.objectStore`.
                        type: object
                        properties:
                          url:
                            description: As in spec.objectStore.
                            type: string
                            maxLength: 400
                            pattern: ^((s3|gs|az)://[a-z0-9][a-z0-9._-]*|/[A-Za-z0-9_=-][A-Za-z0-9_.=-]*)(/[A-Za-z0-9_=-][A-Za-z0-9_.=-]*)*/?$
                          endpoint:
                            description: As in spec.objectStore.
                            type: string
                            maxLength: 400
                            pattern: ^https?://([A-Za-z0-9._-]+|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?(/[A-Za-z0-9_./-]*)?$
                          region:
                            description: As in spec.objectStore.
                            type: string
                            maxLength: 63
                            pattern: ^[A-Za-z0-9_-]+$
                          account:
                            description: As in spec.objectStore.
                            type: string
                            maxLength: 63
                            pattern: ^[A-Za-z0-9_-]+$
                          credentials:
                            description: As in spec.objectStore.
                            type: object
                            properties:
                              source:
                                description: As in spec.objectStore.
                                type: string
                                enum:
                                - Secret
                                - WorkloadIdentity
                              secretName:
                                description: As in spec.objectStore.
                                type: string
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            required:
                            - source
                            x-kubernetes-validations:
                            - message: 'secretName is required with source: Secret, and is not allowed
                                with source: WorkloadIdentity'
                              rule: has(self.secretName) == (self.source == 'Secret')
                          caSecretName:
                            description: As in spec.objectStore.
                            type: string
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          caSecretKey:
                            description: As in spec.objectStore.
                            type: string
                            maxLength: 253
                            pattern: ^[A-Za-z0-9_-][A-Za-z0-9_.-]*$
                        required:
                        - url
                        x-kubernetes-validations:
                        - message: 'a bucket requires credentials: set credentials.source to Secret or
                            WorkloadIdentity'
                          rule: self.url.startsWith('/') || has(self.credentials)
                        - message: 'an Azure container requires the name of its storage account: set account'
                          rule: '!self.url.startsWith(''az://'') || has(self.account)'
                      backup:
                        description: 'Name of the backup in the store: the `status.backupName` of a BrokerBackup.'
                        type: string
                        maxLength: 190
                        pattern: ^[A-Za-z0-9][A-Za-z0-9_.-]*$
                      before:
                        description: Restore the newest backup before this time, such as 2026-01-31T08:00:00Z.
                        type: string
                        format: date-time
                        maxLength: 40
                      clusterId:
                        description: Consider only the backups of the cluster with this ID.
                        type: string
                        maxLength: 63
                        pattern: ^[A-Za-z0-9_-]+$
                      clusterName:
                        description: Consider only the backups of the cluster NAMESPACE/NAME.
                        type: string
                        maxLength: 320
                        minLength: 1
                      skipNewer:
                        description: Confirms a backup that has been restored before, by naming the newest
                          backup of the restored cluster.
                        type: string
                        maxLength: 190
                        pattern: ^[A-Za-z0-9][A-Za-z0-9_.-]*$
                      topics:
                        description: Names of the topics to restore. Defaults to all topics.
                        type: array
                        items:
                          type: string
                          maxLength: 249
                          pattern: ^[a-zA-Z0-9._-]+$
                        maxItems: 1000
                        x-kubernetes-list-type: set
                      tieredRecords:
                        description: Whether to add the newer records of tiered storage. Defaults to false.
                        type: boolean
                      accept:
                        description: With `open-copy`, the backup is restored even if this cluster lacks
                          the authentication or the ACLs that protected its topics.
                        type: array
                        items:
                          type: string
                          enum:
                          - open-copy
                        maxItems: 1
                    x-kubernetes-validations:
                    - message: 'backup cannot be combined with before or clusterId: remove one of the
                        fields'
                      rule: '!has(self.backup) || !(has(self.before) || has(self.clusterId))'
                    - message: 'clusterName cannot be combined with backup or clusterId: remove one of
                        the fields'
                      rule: '!has(self.clusterName) || !(has(self.backup) || has(self.clusterId))'
                    - message: 'ifExists cannot be combined with backup or before, because a mistake in
                        these would create an empty cluster: remove one of the fields'
                      rule: '!(has(self.ifExists) && self.ifExists) || !(has(self.backup) || has(self.before))'
                required:
                - recovery
              tables:
                description: Iceberg tables of the topics with `table.enable`. Their writer runs on flanking
                  nodes.
                type: object
                properties:
                  objectStore:
                    description: Bucket and prefix for the tables alone.
                    type: object
                    properties:
                      url:
                        description: '`s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`.'
                        type: string
                        maxLength: 400
                        pattern: ^(s3|gs|az)://[a-z0-9][a-z0-9._-]*(/[A-Za-z0-9_=-][A-Za-z0-9_.=-]*)*/?$
                      endpoint:
                        description: As in spec.objectStore.
                        type: string
                        maxLength: 400
                        pattern: ^https?://([A-Za-z0-9._-]+|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?(/[A-Za-z0-9_./-]*)?$
                      region:
                        description: As in spec.objectStore.
                        type: string
                        maxLength: 63
                        pattern: ^[A-Za-z0-9_-]+$
                      account:
                        description: As in spec.objectStore.
                        type: string
                        maxLength: 63
                        pattern: ^[A-Za-z0-9_-]+$
                      credentials:
                        description: As in spec.objectStore.
                        type: object
                        properties:
                          source:
                            description: As in spec.objectStore.
                            type: string
                            enum:
                            - Secret
                            - WorkloadIdentity
                          secretName:
                            description: As in spec.objectStore.
                            type: string
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        required:
                        - source
                        x-kubernetes-validations:
                        - message: 'secretName is required with source: Secret, and is not allowed with
                            source: WorkloadIdentity'
                          rule: has(self.secretName) == (self.source == 'Secret')
                      caSecretName:
                        description: As in spec.objectStore.
                        type: string
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      caSecretKey:
                        description: As in spec.objectStore.
                        type: string
                        maxLength: 253
                        pattern: ^[A-Za-z0-9_-][A-Za-z0-9_.-]*$
                    required:
                    - url
                    - credentials
                    x-kubernetes-validations:
                    - message: 'an Azure container requires the name of its storage account: set account'
                      rule: '!self.url.startsWith(''az://'') || has(self.account)'
                  catalog:
                    description: External Iceberg REST catalog. By default, the brokers serve the catalog.
                    type: object
                    properties:
                      url:
                        description: Base URL of the catalog.
                        type: string
                        maxLength: 400
                        pattern: ^https?://([A-Za-z0-9._-]+|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?(/[A-Za-z0-9_./-]*)?$
                      warehouse:
                        description: Name of the warehouse.
                        type: string
                        maxLength: 512
                        minLength: 1
                      namespace:
                        description: Namespace of the tables.
                        type: string
                        maxLength: 253
                        minLength: 1
                      secretName:
                        description: Secret with the key `token`, or `credential` (ID:SECRET).
                        type: string
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      caSecretName:
                        description: Secret with the catalog's CA in `ca.crt`.
                        type: string
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      properties:
                        description: Further properties of pyiceberg, such as `scope`.
                        type: object
                        maxProperties: 16
                        additionalProperties:
                          type: string
                          maxLength: 512
                          minLength: 1
                    required:
                    - url
                  image:
                    description: Image of the writer. Defaults to the brokers', with `-tables` after its
                      name.
                    type: string
                    maxLength: 512
                    minLength: 1
                  resources:
                    description: Resources of the writer. By default, it requests 256Mi, and may use 1Gi.
                    type: object
                    properties:
                      requests:
                        description: As in spec.resources.
                        type: object
                        maxProperties: 16
                        additionalProperties:
                          pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                          x-kubernetes-int-or-string: true
                      limits:
                        description: As in spec.resources.
                        type: object
                        maxProperties: 16
                        additionalProperties:
                          pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                          x-kubernetes-int-or-string: true
                required:
                - objectStore
              listeners:
                description: Listeners on which every broker serves the Kafka protocol. At least one must
                  be of type internal. Defaults to the listener `clients` on port 9093, with TLS and SCRAM.
                type: array
                items:
                  type: object
                  properties:
                    name:
                      description: Name of the listener. It is also the name of the container port, and
                        part of the names of the listener's Services.
                      type: string
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      x-kubernetes-validations:
                      - message: a listener cannot be called admin, proxy, rpc or metrics, because these
                          names are reserved for the brokers' other ports
                        rule: '!(self in [''admin'', ''proxy'', ''rpc'', ''metrics''])'
                      - message: the name of a listener cannot have two hyphens in a row, because it is
                          also used as the name of a container port
                        optionalOldSelf: true
                        rule: oldSelf.hasValue() || !self.contains('--')
                    port:
                      description: Port of the listener, on every broker and on the listener's Services.
                      type: integer
                      minimum: 1024
                      maximum: 65535
                      x-kubernetes-validations:
                      - message: 'ports 9644, 9645, 8082 and 33145 are reserved for the Admin API, metrics,
                          the HTTP Proxy and inter-broker traffic: choose another port'
                        rule: '!(self in [9644, 9645, 8082, 33145])'
                    type:
                      description: 'How the listener is exposed. `internal` (the default): by the pods''
                        DNS names. `nodeport`, `loadbalancer`, `clusterIP`: by a Service for each broker,
                        and one to bootstrap. `tlsroute`: by a Gateway. `route`: by the OpenShift router.'
                      type: string
                      enum:
                      - internal
                      - nodeport
                      - loadbalancer
                      - clusterIP
                      - tlsroute
                      - route
                    tls:
                      description: Whether the listener accepts only connections encrypted by TLS. Defaults
                        to false.
                      type: boolean
                    certificate:
                      description: Certificate of the listener. By default the cluster's own CA issues
                        it.
                      type: object
                      properties:
                        secretName:
                          description: Name of a Secret of type kubernetes.io/tls in the same namespace.
                            Its certificate must be valid for the names that the listener advertises.
                          type: string
                          maxLength: 253
                          minLength: 1
                        issuerRef:
                          description: The cert-manager issuer that signs the certificate.
                          type: object
                          properties:
                            name:
                              description: Name of the issuer.
                              type: string
                              maxLength: 253
                              minLength: 1
                            kind:
                              description: Kind of the issuer, for example ClusterIssuer. Defaults to
                                Issuer.
                              type: string
                              maxLength: 63
                              minLength: 1
                            group:
                              description: API group of the issuer. Defaults to cert-manager.io.
                              type: string
                              maxLength: 253
                              minLength: 1
                          required:
                          - name
                      x-kubernetes-validations:
                      - message: certificate must have exactly one of secretName and issuerRef. To use
                          a certificate from the cluster's own CA, omit the certificate field
                        rule: has(self.secretName) != has(self.issuerRef)
                    alternativeNames:
                      description: Additional lowercase host names and IP addresses for the certificate
                        that the cluster's CA or cert-manager issues.
                      type: array
                      items:
                        type: string
                        maxLength: 253
                        pattern: ^((\*\.)?[-a-z0-9]+(\.[-a-z0-9]+)*|[0-9a-f:]+)$
                      maxItems: 32
                    authentication:
                      description: How clients authenticate. Required, even if the type is `none`.
                      type: object
                      properties:
                        type:
                          description: '`none`: anyone who can connect has full access unless `authorization`
                            is set. `scram`: a password, with SCRAM-SHA-512 or SCRAM-SHA-256. `tls`: a
                            certificate. `oauth`: a token from the issuer in `sasl.oauthbearer.*` of `config`.'
                          type: string
                          enum:
                          - none
                          - scram
                          - tls
                          - oauth
                      required:
                      - type
                    advertised:
                      description: Address that brokers advertise to the clients of this listener. By
                        default, the operator determines the address.
                      type: object
                      properties:
                        hostTemplate:
                          description: Host name or IP address, for example broker-{nodeId}.kafka.example.com.
                            May contain the placeholders {nodeId}, {ordinal}, {pod}, {cluster} and {namespace}.
                            {ordinal} is the number at the end of the pod's name, and {nodeId} is that
                            number plus one.
                          type: string
                          maxLength: 253
                          minLength: 1
                          x-kubernetes-validations:
                          - message: advertised.hostTemplate must be a host name or an IP address. The
                              only allowed placeholders are {nodeId}, {ordinal}, {pod}, {cluster} and
                              {namespace}
                            rule: self.matches('^([-.:a-zA-Z0-9]|[{](nodeId|ordinal|pod|cluster|namespace)[}])+$')
                        portTemplate:
                          description: Port, for example 94{nodeId}. May contain the placeholders {nodeId}
                            and {ordinal}.
                          type: string
                          maxLength: 32
                          minLength: 1
                          x-kubernetes-validations:
                          - message: advertised.portTemplate must result in a port number of at most 65535,
                              even for the highest broker ID (99). The only allowed placeholders are {nodeId}
                              and {ordinal}
                            rule: self.matches('^([0-9]|[{](nodeId|ordinal)[}])+$') && int(self.replace('{nodeId}',
                              '99').replace('{ordinal}', '98')) <= 65535
                    bootstrap:
                      description: The address that clients connect to first.
                      type: object
                      properties:
                        host:
                          description: Host name, for example bootstrap.kafka.example.com. Required for
                            type tlsroute. May contain the placeholders {cluster} and {namespace}. Defaults
                            to the address that Kubernetes assigns.
                          type: string
                          maxLength: 253
                          minLength: 1
                          x-kubernetes-validations:
                          - message: bootstrap.host must be a host name or an IP address. The only allowed
                              placeholders are {cluster} and {namespace}
                            rule: self.matches('^([-.:a-zA-Z0-9]|[{](cluster|namespace)[}])+$')
                        nodePort:
                          description: Node port of the bootstrap Service, for a listener of type nodeport.
                            The port must be unused and within the node port range, which is usually 30000
                            to 32767. By default, Kubernetes chooses a port.
                          type: integer
                          minimum: 1
                          maximum: 65535
                        loadBalancerIP:
                          description: Fixed IP address of the load balancer. Some platforms take it from
                            an annotation instead.
                          type: string
                          maxLength: 45
                          pattern: ^[0-9a-fA-F:.]+$
                        annotations:
                          description: Annotations of the bootstrap Service, and of its route. They take
                            precedence over the listener's `annotations`.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                          - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                              choose another key'
                            rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                          additionalProperties:
                            type: string
                            maxLength: 4096
                    parentRefs:
                      description: Gateways that serve a listener of type tlsroute, as in a TLSRoute.
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            description: Name of the Gateway.
                            type: string
                            maxLength: 253
                            minLength: 1
                          namespace:
                            description: Namespace of the Gateway, which must allow routes from the cluster's
                              namespace. Defaults to the cluster's namespace.
                            type: string
                            maxLength: 63
                            minLength: 1
                          sectionName:
                            description: Name of the Gateway's listener, which must have the protocol
                              TLS and the mode Passthrough. Defaults to all listeners that allow the route.
                            type: string
                            maxLength: 253
                            minLength: 1
                          port:
                            description: Port of the Gateway's listener. Defaults to any port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          kind:
                            description: Kind of the parent. Defaults to Gateway.
                            type: string
                            maxLength: 63
                            minLength: 1
                          group:
                            description: API group of the parent. Defaults to gateway.networking.k8s.io.
                            type: string
                            maxLength: 253
                        required:
                        - name
                      maxItems: 8
                      minItems: 1
                    loadBalancerClass:
                      description: Class of the load balancers, for example service.k8s.aws/nlb. It cannot
                        be changed later. Defaults to the platform's own load balancers.
                      type: string
                      maxLength: 316
                      minLength: 1
                    loadBalancerSourceRanges:
                      description: Client networks that the load balancers accept, for example 192.0.2.0/24.
                        Defaults to all networks.
                      type: array
                      items:
                        type: string
                        maxLength: 49
                        pattern: ^[0-9a-fA-F:.]+/[0-9]{1,3}$
                      maxItems: 64
                    sharedLoadBalancer:
                      description: Whether all brokers share one load balancer. Clients bootstrap on `port`,
                        and reach each broker on `port` plus its node ID. Cannot be changed. Defaults
                        to false.
                      type: boolean
                    nodeAddressType:
                      description: Which address of its Kubernetes node a broker advertises, for type
                        nodeport. Requires `readNodes` in the operator's Helm chart. Defaults to the pod's
                        hostIP.
                      type: string
                      enum:
                      - ExternalIP
                      - ExternalDNS
                      - InternalIP
                      - InternalDNS
                      - Hostname
                    externalTrafficPolicy:
                      description: '`Cluster`: every Kubernetes node forwards connections. `Local`: only
                        the broker''s node accepts them, and the broker sees the client''s IP address.
                        Defaults to Local if `networkPolicyPeers` has an ipBlock, and to Cluster otherwise.'
                      type: string
                      enum:
                      - Cluster
                      - Local
                    annotations:
                      description: Annotations of the listener's Services and routes. Values can contain
                        the placeholders {nodeId}, {ordinal}, {pod}, {cluster} and {namespace}. Annotations
                        with a per-broker placeholder, such as {nodeId}, are not added to the bootstrap
                        Service.
                      type: object
                      maxProperties: 32
                      x-kubernetes-validations:
                      - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                          choose another key'
                        rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                      additionalProperties:
                        type: string
                        maxLength: 4096
                    brokers:
                      description: Overrides for the Services of individual brokers.
                      type: array
                      items:
                        type: object
                        properties:
                          nodeId:
                            description: Node ID of the broker.
                            type: integer
                            minimum: 1
                            maximum: 99
                          nodePort:
                            description: Node port of the broker's Service, for a listener of type nodeport.
                              The port must be unused and within the node port range, which is usually
                              30000 to 32767. By default, Kubernetes chooses a port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          loadBalancerIP:
                            description: Fixed IP address of the load balancer. Some platforms take it
                              from an annotation instead.
                            type: string
                            maxLength: 45
                            pattern: ^[0-9a-fA-F:.]+$
                          annotations:
                            description: Annotations of the broker's Service, and of its route. They take
                              precedence over the listener's `annotations`.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                                choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                            additionalProperties:
                              type: string
                              maxLength: 4096
                        required:
                        - nodeId
                      maxItems: 99
                      x-kubernetes-list-map-keys:
                      - nodeId
                      x-kubernetes-list-type: map
                    networkPolicyPeers:
                      description: 'Peers allowed to connect to the port, as in a NetworkPolicy. Defaults
                        to all peers with authentication, and to the cluster''s namespace without. If
                        a peer is an ipBlock, the listener''s Services preserve the client''s IP address
                        (externalTrafficPolicy: Local).'
                      type: array
                      items:
                        type: object
                        maxProperties: 64
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                  required:
                  - name
                  - port
                  x-kubernetes-validations:
                  - message: 'every listener must set authentication. To allow unauthenticated access,
                      set `authentication: {type: none}`'
                    rule: has(self.authentication)
                  - message: 'authentication of type tls or oauth needs a listener with tls: true. Without
                      TLS, clients cannot present certificates, and tokens would be sent in plaintext'
                    rule: (has(self.tls) && self.tls) || !has(self.authentication) || !(self.authentication.type
                      in ['tls', 'oauth'])
                  - message: 'certificate is allowed only for a listener with TLS: set tls: true, or remove
                      the certificate field'
                    rule: (has(self.tls) && self.tls) || !has(self.certificate)
                  - message: 'alternativeNames is allowed only for a listener with TLS: set tls: true'
                    rule: (has(self.tls) && self.tls) || !has(self.alternativeNames)
                  - message: 'annotations are not allowed for an internal listener, because an internal
                      listener has no dedicated Services: use template.service instead'
                    rule: (has(self.type) && self.type != 'internal') || !has(self.annotations)
                  - message: the name of a listener must have at most 11 characters unless its type is
                      internal, because the name becomes part of Service names
                    rule: '!(has(self.type) && self.type != ''internal'') || self.name.size() <= 11'
                  - message: 'an external listener without authentication needs networkPolicyPeers: list
                      the clients'' networks, as in [{ipBlock: {cidr: 192.0.2.0/24}}]'
                    optionalOldSelf: true
                    rule: '!(has(self.type) && self.type != ''internal'' && has(self.authentication) &&
                      self.authentication.type == ''none'' && !(has(self.networkPolicyPeers) && self.networkPolicyPeers.size()
                      > 0)) || (oldSelf.hasValue() && (has(oldSelf.value().type) && oldSelf.value().type
                      != ''internal'' && has(oldSelf.value().authentication) && oldSelf.value().authentication.type
                      == ''none'' && !(has(oldSelf.value().networkPolicyPeers) && oldSelf.value().networkPolicyPeers.size()
                      > 0)))'
                  - message: 'a listener of type tlsroute or route needs tls: true, because the gateway
                      uses the TLS server name (SNI) to route each connection to a broker'
                    rule: '!((has(self.type) ? self.type : ''internal'') in [''tlsroute'', ''route''])
                      || (has(self.tls) && self.tls)'
                  - message: a listener of type tlsroute must set parentRefs, bootstrap.host and advertised.hostTemplate
                    rule: '(has(self.type) ? self.type : ''internal'') != ''tlsroute'' || (has(self.parentRefs)
                      && has(self.bootstrap) && has(self.bootstrap.host) && has(self.advertised) && has(self.advertised.hostTemplate))'
                  - message: 'a listener of type tlsroute or route needs a different lowercase host name
                      for each broker: set advertised.hostTemplate to a value such as broker-{nodeId}.kafka.example.com'
                    rule: '!((has(self.type) ? self.type : ''internal'') in [''tlsroute'', ''route''])
                      || !has(self.advertised) || !has(self.advertised.hostTemplate) || (self.advertised.hostTemplate.matches(''[{](nodeId|ordinal|pod)[}]'')
                      && self.advertised.hostTemplate.replace(''{nodeId}'', ''1'').matches(''^[-.a-z0-9{}]*[.][a-z]([-a-z0-9]*[a-z0-9])?$''))'
                  - message: for a listener of type tlsroute or route, bootstrap.host must be a lowercase
                      host name such as bootstrap.kafka.example.com
                    rule: '!((has(self.type) ? self.type : ''internal'') in [''tlsroute'', ''route''])
                      || !has(self.bootstrap) || !has(self.bootstrap.host) || self.bootstrap.host.matches(''^[-.a-z0-9{}]*[.][a-z]([-a-z0-9]*[a-z0-9])?$'')'
                  - message: 'advertised.portTemplate cannot contain placeholders for a listener of type
                      tlsroute or route, because all brokers share one port: set it to the port of the
                      gateway'
                    rule: '!((has(self.type) ? self.type : ''internal'') in [''tlsroute'', ''route''])
                      || !has(self.advertised) || !has(self.advertised.portTemplate) || !self.advertised.portTemplate.contains(''{'')'
                  - message: parentRefs is allowed only for listeners of type tlsroute
                    rule: '(has(self.type) ? self.type : ''internal'') == ''tlsroute'' || !has(self.parentRefs)'
                  - message: the fields bootstrap and brokers are not allowed for an internal listener,
                      because an internal listener has no dedicated Services
                    rule: '(has(self.type) ? self.type : ''internal'') != ''internal'' || !(has(self.bootstrap)
                      || has(self.brokers))'
                  - message: nodePort is allowed only for listeners of type nodeport
                    rule: '(has(self.type) ? self.type : ''internal'') == ''nodeport'' || !((has(self.bootstrap)
                      && has(self.bootstrap.nodePort)) || (has(self.brokers) && self.brokers.exists(b,
                      has(b.nodePort))))'
                  - message: 'the same nodePort is used twice: give each broker and the bootstrap Service
                      a different nodePort'
                    rule: '!has(self.brokers) || self.brokers.all(a, !has(a.nodePort) || (self.brokers.exists_one(b,
                      has(b.nodePort) && b.nodePort == a.nodePort) && !(has(self.bootstrap) && has(self.bootstrap.nodePort)
                      && self.bootstrap.nodePort == a.nodePort)))'
                  - message: loadBalancerClass is allowed only for listeners of type loadbalancer
                    rule: '(has(self.type) ? self.type : ''internal'') == ''loadbalancer'' || !has(self.loadBalancerClass)'
                  - message: externalTrafficPolicy is allowed only for listeners of type loadbalancer
                      or nodeport
                    rule: '(has(self.type) ? self.type : ''internal'') in [''loadbalancer'', ''nodeport'']
                      || !has(self.externalTrafficPolicy)'
                  - message: loadBalancerClass cannot be changed, because the field is immutable in a
                      Kubernetes Service. Add a new listener with a different name and port, move the
                      clients to it, and then remove the old listener
                    rule: '(has(self.type) ? self.type : ''internal'') != ''loadbalancer'' || !has(oldSelf.type)
                      || oldSelf.type != ''loadbalancer'' || (has(self.loadBalancerClass) ? self.loadBalancerClass
                      : '''') == (has(oldSelf.loadBalancerClass) ? oldSelf.loadBalancerClass : '''')'
                  - message: sharedLoadBalancer, loadBalancerSourceRanges and loadBalancerIP are allowed
                      only for listeners of type loadbalancer
                    rule: '(has(self.type) ? self.type : ''internal'') == ''loadbalancer'' || !((has(self.sharedLoadBalancer)
                      && self.sharedLoadBalancer) || has(self.loadBalancerSourceRanges) || (has(self.bootstrap)
                      && has(self.bootstrap.loadBalancerIP)) || (has(self.brokers) && self.brokers.exists(b,
                      has(b.loadBalancerIP))))'
                  - message: nodeAddressType is allowed only for listeners of type nodeport
                    rule: '(has(self.type) ? self.type : ''internal'') == ''nodeport'' || !has(self.nodeAddressType)'
                  - message: 'with sharedLoadBalancer, all brokers use one Service and the 99 ports after
                      the listener''s: remove brokers and externalTrafficPolicy, and use a port up to
                      65436'
                    rule: '!(has(self.sharedLoadBalancer) && self.sharedLoadBalancer) || (self.port <=
                      65436 && !has(self.brokers) && !(has(self.externalTrafficPolicy) && self.externalTrafficPolicy
                      == ''Local''))'
                  - message: sharedLoadBalancer cannot be changed, because all addresses would change
                      at once. Add a new listener, and move the clients to it
                    rule: (has(self.sharedLoadBalancer) && self.sharedLoadBalancer) == (has(oldSelf.sharedLoadBalancer)
                      && oldSelf.sharedLoadBalancer)
                maxItems: 8
                minItems: 1
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: at least one listener must have the type internal, because flanking nodes and
                    other clients inside Kubernetes connect to that listener
                  rule: self.exists(a, !has(a.type) || a.type == 'internal')
                - message: 'two listeners have the same name: change one of them'
                  rule: self.all(a, self.exists_one(b, b.name == a.name))
                - message: 'two listeners have the same port: change one of them'
                  rule: self.all(a, self.exists_one(b, b.port == a.port))
              clusterDomain:
                description: DNS domain of the Kubernetes cluster, for the fully qualified names in certificates.
                  Defaults to cluster.local.
                type: string
                maxLength: 100
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
              tls:
                description: TLS encryption. The operator issues and renews the certificates. The Admin
                  API and the connections between brokers always use TLS.
                type: object
                properties:
                  enabled:
                    description: Whether the HTTP Proxy and the schema registry use TLS. By default, they
                      follow the listeners.
                    type: boolean
                  httpProxy:
                    description: 'TLS of the HTTP Proxy. `Required`: HTTPS only. `Optional`: HTTP and
                      HTTPS on the same port. `Disabled`: HTTP only. Defaults to Required if `enabled`
                      is true or all internal listeners use TLS, to Disabled if no listener does, and
                      otherwise to Optional.'
                    type: string
                    enum:
                    - Required
                    - Optional
                    - Disabled
                  schemaRegistry:
                    description: TLS of the schema registry, with the same values and default as `httpProxy`.
                    type: string
                    enum:
                    - Required
                    - Optional
                    - Disabled
                  ca:
                    description: Your own CA, which signs the certificates of listeners, HTTP ports and
                      users. By default, the operator creates a CA.
                    type: object
                    properties:
                      secretName:
                        description: Secret with the CA's certificate in `tls.crt` and its RSA or EC key
                          in `tls.key`. For an intermediate CA, `ca.crt` must have the chain up to the
                          root. The operator never changes this Secret.
                        type: string
                        maxLength: 253
                        minLength: 1
                    required:
                    - secretName
                  caOverlap:
                    description: 'Time that clients get for each step of a CA replacement: first to trust
                      the new CA, then to switch to its certificates. After that, the old CA is no longer
                      trusted. Defaults to 7d.'
                    type: string
                    maxLength: 7
                    pattern: ^[1-9][0-9]{0,5}(s|m|h|d)$
              authorization:
                description: Authorization with Kafka ACLs. Defaults to Enforce without `listeners`. Otherwise,
                  every client has all permissions by default.
                type: object
                properties:
                  mode:
                    description: 'Whether ACLs are enforced. `LogOnly`: brokers log the requests that
                      they would deny, but allow them. `Enforce`: brokers allow a request only if an ACL
                      permits it. A change takes effect without a restart.'
                    type: string
                    enum:
                    - LogOnly
                    - Enforce
                  superUsers:
                    description: Names of users that have all permissions, regardless of ACLs.
                    type: array
                    items:
                      type: string
                      maxLength: 256
                      minLength: 1
                    maxItems: 64
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: each entry of authorization.superUsers must be a single user name, such
                        as admin, without the prefix 'User:' and without semicolons
                      rule: self.all(u, !u.startsWith('User:') && !u.contains(';'))
                    - message: 'ANONYMOUS cannot be a super user, because it is the user name of all unauthenticated
                        clients. To allow all requests, set authorization.mode: LogOnly'
                      rule: '!(''ANONYMOUS'' in self)'
                required:
                - mode
              defaultUsers:
                description: Whether to create the BrokerUsers NAME-app, who may use all topics, groups
                  and transactions, and NAME-admin. Defaults to true without `listeners`.
                type: boolean
              dashboard:
                description: The brokers' web page.
                type: object
                properties:
                  oidc:
                    description: Single sign-on with OpenID Connect. Set scopes and claims in `config`.
                    type: object
                    properties:
                      issuerUrl:
                        description: Issuer of the provider.
                        type: string
                        maxLength: 512
                        pattern: ^https://[-.:a-zA-Z0-9]+(/.*)?$
                      clientId:
                        description: Client ID of the dashboard.
                        type: string
                        maxLength: 256
                        minLength: 1
                      redirectUrl:
                        description: Address of the dashboard in browsers. Must end in `/ui/`.
                        type: string
                        maxLength: 512
                        pattern: ^https://[-.:a-zA-Z0-9]+(/.*)?/ui/$
                      secretName:
                        description: Secret with the client secret in `client-secret`.
                        type: string
                        maxLength: 253
                        minLength: 1
                      caSecretName:
                        description: Secret with the provider's private CA in `ca.crt`.
                        type: string
                        maxLength: 253
                        minLength: 1
                    required:
                    - issuerUrl
                    - clientId
                    - redirectUrl
                    - secretName
              declarations:
                description: Namespaces that may have BrokerTopics and BrokerUsers for this cluster. The
                  cluster's own namespace has no restrictions unless it has an entry.
                type: array
                items:
                  type: object
                  properties:
                    namespace:
                      description: Name of the namespace.
                      type: string
                      maxLength: 63
                      minLength: 1
                    topicPrefixes:
                      description: Allowed prefixes of BrokerTopics' topics, and of topics and subjects
                        in ACLs. "" allows all. Defaults to none.
                      type: array
                      items:
                        type: string
                        maxLength: 249
                      maxItems: 64
                      x-kubernetes-list-type: set
                    userPrefixes:
                      description: Allowed prefixes of user names. "" allows all. Defaults to none.
                      type: array
                      items:
                        type: string
                        maxLength: 249
                      maxItems: 64
                      x-kubernetes-list-type: set
                    groupPrefixes:
                      description: Allowed prefixes of consumer group IDs and transactional IDs in ACLs.
                        "" allows all. Defaults to none.
                      type: array
                      items:
                        type: string
                        maxLength: 249
                      maxItems: 64
                      x-kubernetes-list-type: set
                    userGroupPrefixes:
                      description: Allowed prefixes of the `groups` of BrokerUsers. "" allows all. Defaults
                        to none.
                      type: array
                      items:
                        type: string
                        maxLength: 249
                      maxItems: 64
                      x-kubernetes-list-type: set
                    declaredGroupPrefixes:
                      description: Allowed prefixes of the `groupName` of BrokerUsers, which replace all
                        ACLs of their group. "" allows all. Defaults to none.
                      type: array
                      items:
                        type: string
                        maxLength: 249
                      maxItems: 64
                      x-kubernetes-list-type: set
                    limits:
                      description: Limits of the namespace. Lowering one shrinks nothing.
                      type: object
                      properties:
                        partitions:
                          description: Total partitions of its topics.
                          type: integer
                          minimum: 0
                          maximum: 10000000
                        retainedBytes:
                          description: Total `retention.bytes` of these partitions, such as 100Gi.
                          type: string
                          maxLength: 32
                          pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                        quotas:
                          description: Highest quotas of each user.
                          type: object
                          properties:
                            producerByteRate:
                              description: Bytes produced per second.
                              type: integer
                              minimum: 1
                              maximum: 1125899906842624
                            consumerByteRate:
                              description: Bytes fetched per second.
                              type: integer
                              minimum: 1
                              maximum: 1125899906842624
                            requestPercentage:
                              description: Percentage of a broker's request time.
                              type: integer
                              minimum: 1
                              maximum: 10000
                  required:
                  - namespace
                maxItems: 256
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
              defaultQuotas:
                description: Quotas of each BrokerUser that does not set them.
                type: object
                properties:
                  producerByteRate:
                    description: Bytes produced per second.
                    type: integer
                    minimum: 1
                    maximum: 1125899906842624
                  consumerByteRate:
                    description: Bytes fetched per second.
                    type: integer
                    minimum: 1
                    maximum: 1125899906842624
                  requestPercentage:
                    description: Percentage of a broker's request time.
                    type: integer
                    minimum: 1
                    maximum: 10000
              networkPolicy:
                description: 'Whether to create NetworkPolicies. `Generate` (the default): restrict each
                  port to the peers that need it. `None`: create none.'
                type: string
                enum:
                - Generate
                - None
              networkPolicyPeers:
                description: NetworkPolicy peers of the non-Kafka ports. An empty list allows all peers.
                type: object
                properties:
                  admin:
                    description: 'Peers that can connect to the Admin API (port 9644), besides the cluster''s
                      nodes and the operator. Defaults to the pods in the same namespace that have the
                      label app.kubernetes.io/name: console (Redpanda Console) or quorate.dev/admin-client:
                      ''true''.'
                    type: array
                    items:
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                  proxy:
                    description: Peers that can connect to the HTTP Proxy (port 8082). Defaults to the
                      peers of the internal listeners, or only of those without authentication if there
                      are any.
                    type: array
                    items:
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                  registry:
                    description: Peers that can connect to the schema registry (port 8081), with the same
                      default as `proxy`.
                    type: array
                    items:
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                  metrics:
                    description: Peers that can connect to the metrics port (9645). Defaults to the cluster's
                      namespace.
                    type: array
                    items:
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                  containers:
                    description: Peers that can connect to the ports of `flanking.containers`. Defaults
                      to the cluster's namespace.
                    type: array
                    items:
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
              resources:
                description: Compute resources of the broker container in the default pool. The requests
                  default to `defaultRequests` of the operator's Helm chart when the cluster is created.
                type: object
                properties:
                  requests:
                    description: 'Amounts reserved for the container, such as `cpu: 500m`.'
                    type: object
                    maxProperties: 16
                    additionalProperties:
                      pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                  limits:
                    description: 'Amounts that the container may use, such as `memory: 1Gi`.'
                    type: object
                    maxProperties: 16
                    additionalProperties:
                      pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
              rack:
                description: Rack awareness, which places the replicas of a partition in different racks.
                  Requires `readNodes` in the operator's Helm chart.
                type: object
                properties:
                  topologyKey:
                    description: Key of the Kubernetes node label whose value is a broker's rack, for
                      example topology.kubernetes.io/zone.
                    type: string
                    maxLength: 317
                    minLength: 1
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                required:
                - topologyKey
              scheduling:
                description: Scheduling constraints of the default pool's pods. By default, brokers must
                  be spread evenly over the nodes, and are spread over zones where possible.
                type: object
                properties:
                  affinity:
                    description: Node and pod affinity, as in a pod's spec.
                    type: object
                    maxProperties: 64
                    x-kubernetes-preserve-unknown-fields: true
                  tolerations:
                    description: Tolerations, as in a pod's spec.
                    type: array
                    items:
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                  topologySpreadConstraints:
                    description: Constraints as in a pod's spec, which replace the default ones. The operator
                      adds any missing labelSelector.
                    type: array
                    items:
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                  priorityClassName:
                    description: Name of the pods' PriorityClass.
                    type: string
                    maxLength: 253
                    minLength: 1
                  nodeSelector:
                    description: Labels that a Kubernetes node must have to run the pods.
                    type: object
                    maxProperties: 16
                    additionalProperties:
                      type: string
                      maxLength: 63
              template:
                description: Metadata and fields to add to the objects that the operator creates.
                type: object
                properties:
                  pod:
                    description: Metadata and fields to add to the pods.
                    type: object
                    properties:
                      metadata:
                        description: Labels and annotations to add.
                        type: object
                        properties:
                          labels:
                            description: Labels to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance
                                and managed-by are reserved: choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                                'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                            additionalProperties:
                              type: string
                              maxLength: 63
                          annotations:
                            description: Annotations to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                                choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                            additionalProperties:
                              type: string
                              maxLength: 4096
                      spec:
                        description: Fields to add to the pod's spec.
                        type: object
                        properties:
                          terminationGracePeriodSeconds:
                            description: Seconds that a pod gets to stop, in which a broker hands over
                              its leaderships. Defaults to 60 for brokers and 30 for flanking nodes.
                            type: integer
                            minimum: 30
                            maximum: 3600
                          serviceAccountName:
                            description: Existing ServiceAccount for the pods, which stays unchanged.
                              By default, the operator creates one.
                            type: string
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          runtimeClassName:
                            description: Name of the pods' RuntimeClass.
                            type: string
                            maxLength: 253
                            minLength: 1
                          schedulerName:
                            description: Name of the pods' scheduler, if it is not the default one.
                            type: string
                            maxLength: 253
                            minLength: 1
                          dnsConfig:
                            description: DNS parameters, as in a pod's spec.
                            type: object
                            maxProperties: 64
                            x-kubernetes-preserve-unknown-fields: true
                          hostAliases:
                            description: Host names and IP addresses to add to /etc/hosts, as in a pod's
                              spec.
                            type: array
                            items:
                              type: object
                              maxProperties: 64
                              x-kubernetes-preserve-unknown-fields: true
                            maxItems: 32
                          hostUsers:
                            description: If false, the pods run in their own user namespace. Defaults
                              to true.
                            type: boolean
                          securityContext:
                            description: Security context of the pods. The pods cannot run as root.
                            type: object
                            properties:
                              runAsUser:
                                description: User ID that the containers run as. Defaults to 10001, unless
                                  the platform (such as OpenShift) assigns an ID.
                                type: integer
                                minimum: 1
                                maximum: 2147483647
                              runAsGroup:
                                description: Group ID that the containers run as. Defaults to 10001, unless
                                  the platform (such as OpenShift) assigns an ID.
                                type: integer
                                minimum: 1
                                maximum: 2147483647
                              fsGroup:
                                description: Group ID that owns the volumes. Defaults to 10001, unless
                                  the platform (such as OpenShift) assigns an ID.
                                type: integer
                                minimum: 1
                                maximum: 2147483647
                              supplementalGroups:
                                description: Additional group IDs of the containers' processes.
                                type: array
                                items:
                                  type: integer
                                  minimum: 1
                                  maximum: 2147483647
                                maxItems: 32
                              seLinuxOptions:
                                description: SELinux context of the containers.
                                type: object
                                maxProperties: 64
                                x-kubernetes-preserve-unknown-fields: true
                              seccompProfile:
                                description: Seccomp profile of the containers. Defaults to RuntimeDefault.
                                type: object
                                maxProperties: 64
                                x-kubernetes-preserve-unknown-fields: true
                              appArmorProfile:
                                description: AppArmor profile of the containers.
                                type: object
                                maxProperties: 64
                                x-kubernetes-preserve-unknown-fields: true
                          initContainers:
                            description: Init containers, which run before the broker or flanking node
                              starts. They have the same defaults as `containers`.
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  description: Unique name, other than broker and flanking.
                                  type: string
                                  maxLength: 63
                                  minLength: 1
                                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                image:
                                  description: Container image.
                                  type: string
                                  maxLength: 512
                                  minLength: 1
                              required:
                              - name
                              - image
                              x-kubernetes-preserve-unknown-fields: true
                              x-kubernetes-validations:
                              - message: 'containers called broker and flanking are reserved for the operator:
                                  choose another name'
                                rule: '!(self.name in [''broker'', ''flanking''])'
                            maxItems: 8
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                          containers:
                            description: Sidecar containers, which run alongside the broker or flanking
                              node. By default, they meet the `restricted` Pod Security Standard.
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  description: Unique name, other than broker and flanking.
                                  type: string
                                  maxLength: 63
                                  minLength: 1
                                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                image:
                                  description: Container image.
                                  type: string
                                  maxLength: 512
                                  minLength: 1
                              required:
                              - name
                              - image
                              x-kubernetes-preserve-unknown-fields: true
                              x-kubernetes-validations:
                              - message: 'containers called broker and flanking are reserved for the operator:
                                  choose another name'
                                rule: '!(self.name in [''broker'', ''flanking''])'
                            maxItems: 8
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                          volumes:
                            description: Additional volumes, for your own containers or `template.container.volumeMounts`.
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  description: Name of the volume, other than `data`, `config`, `tmp`
                                    and `told`.
                                  type: string
                                  maxLength: 63
                                  minLength: 1
                                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                              required:
                              - name
                              x-kubernetes-preserve-unknown-fields: true
                              x-kubernetes-validations:
                              - message: 'the volume names ''data'', ''config'', ''tmp'' and ''told''
                                  are reserved for the operator: choose another name'
                                rule: '!(self.name in [''data'', ''config'', ''tmp'', ''told''])'
                            maxItems: 16
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                  container:
                    description: Fields to add to the container of the broker or flanking node.
                    type: object
                    properties:
                      env:
                        description: Environment variables to add to the operator's, each with value or
                          valueFrom.
                        type: array
                        items:
                          type: object
                          properties:
                            name:
                              description: Name of the variable. The prefix QUORATE_ is reserved.
                              type: string
                              maxLength: 253
                              minLength: 1
                          required:
                          - name
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                          - message: 'environment variables that begin with QUORATE_ are reserved for
                              broker settings: set the value in spec.config instead'
                            rule: '!self.name.startsWith(''QUORATE_'')'
                        maxItems: 64
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      volumeMounts:
                        description: Mounts of volumes that `template.pod.spec.volumes` defines.
                        type: array
                        items:
                          type: object
                          maxProperties: 64
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                      securityContext:
                        description: Security context, with any field of a container's securityContext.
                          It is merged with the operator's restricted defaults, and also applies to processors.
                        type: object
                        properties:
                          runAsUser:
                            description: User ID, which cannot be root.
                            type: integer
                            minimum: 1
                            maximum: 2147483647
                        x-kubernetes-preserve-unknown-fields: true
                  metadata:
                    description: Labels to add to every object that the operator creates for the cluster.
                      The pods get them too, so a change causes a rolling restart. Labels for one kind
                      of object take precedence.
                    type: object
                    properties:
                      labels:
                        description: Labels to add, except reserved keys.
                        type: object
                        maxProperties: 32
                        x-kubernetes-validations:
                        - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance and
                            managed-by are reserved: choose another key'
                          rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                            'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                        additionalProperties:
                          type: string
                          maxLength: 63
                  podMonitor:
                    description: Metadata to add to the PodMonitor, such as the label that Prometheus
                      selects.
                    type: object
                    properties:
                      metadata:
                        description: Labels and annotations to add.
                        type: object
                        properties:
                          labels:
                            description: Labels to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance
                                and managed-by are reserved: choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                                'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                            additionalProperties:
                              type: string
                              maxLength: 63
                          annotations:
                            description: Annotations to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                                choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                            additionalProperties:
                              type: string
                              maxLength: 4096
                  service:
                    description: Metadata to add to all Services.
                    type: object
                    properties:
                      metadata:
                        description: Labels and annotations to add.
                        type: object
                        properties:
                          labels:
                            description: Labels to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance
                                and managed-by are reserved: choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                                'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                            additionalProperties:
                              type: string
                              maxLength: 63
                          annotations:
                            description: Annotations to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                                choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                            additionalProperties:
                              type: string
                              maxLength: 4096
                  podDisruptionBudget:
                    description: Metadata to add to the PodDisruptionBudgets.
                    type: object
                    properties:
                      metadata:
                        description: Labels and annotations to add.
                        type: object
                        properties:
                          labels:
                            description: Labels to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance
                                and managed-by are reserved: choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                                'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                            additionalProperties:
                              type: string
                              maxLength: 63
                          annotations:
                            description: Annotations to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                                choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                            additionalProperties:
                              type: string
                              maxLength: 4096
                  serviceAccount:
                    description: Metadata to add to the pods' ServiceAccount.
                    type: object
                    properties:
                      metadata:
                        description: Labels and annotations to add.
                        type: object
                        properties:
                          labels:
                            description: Labels to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance
                                and managed-by are reserved: choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                                'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                            additionalProperties:
                              type: string
                              maxLength: 63
                          annotations:
                            description: Annotations to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                                choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                            additionalProperties:
                              type: string
                              maxLength: 4096
                  persistentVolumeClaim:
                    description: Metadata to add to the brokers' PersistentVolumeClaims.
                    type: object
                    properties:
                      metadata:
                        description: Labels and annotations to add.
                        type: object
                        properties:
                          labels:
                            description: Labels to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'the labels quorate.dev/* and app.kubernetes.io/name, instance
                                and managed-by are reserved: choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k in ['app.kubernetes.io/name',
                                'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))
                            additionalProperties:
                              type: string
                              maxLength: 63
                          annotations:
                            description: Annotations to add, except reserved keys.
                            type: object
                            maxProperties: 32
                            x-kubernetes-validations:
                            - message: 'keys that begin with quorate.dev/ or app.kubernetes.io/ are reserved:
                                choose another key'
                              rule: self.all(k, !(k.startsWith('quorate.dev/') || k.startsWith('app.kubernetes.io/')))
                            additionalProperties:
                              type: string
                              maxLength: 4096
              logging:
                description: Logging of all nodes. Changes take effect within about a minute, without
                  a restart.
                type: object
                properties:
                  level:
                    description: Minimum severity that is logged, unless `loggers` overrides it. One of
                      debug, info, warning, error. Defaults to info.
                    type: string
                    enum:
                    - debug
                    - info
                    - warning
                    - error
                  format:
                    description: 'Format of each event: a line of `text` (the default), or a `json` object.'
                    type: string
                    enum:
                    - text
                    - json
                  loggers:
                    description: Log levels of individual loggers.
                    type: array
                    items:
                      type: object
                      properties:
                        name:
                          description: Name of the logger, such as quorate_broker.net.peers. It includes
                            those below it.
                          type: string
                          maxLength: 128
                          minLength: 1
                          x-kubernetes-validations:
                          - message: a logger name must be a Python module name, such as quorate_broker.net.peers
                            rule: self.matches('^[a-zA-Z_][a-zA-Z0-9_.]*$')
                        level:
                          description: Minimum severity that is logged. One of debug, info, warning, error.
                          type: string
                          enum:
                          - debug
                          - info
                          - warning
                          - error
                      required:
                      - name
                      - level
                    maxItems: 32
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
              metrics:
                description: Prometheus metrics of all nodes. They are served on a separate, read-only
                  port.
                type: object
                properties:
                  enabled:
                    description: Whether nodes serve metrics on port 9645. Defaults to true.
                    type: boolean
                  podMonitor:
                    description: Whether to create a PodMonitor. Requires the Prometheus Operator. Defaults
                      to false.
                    type: boolean
                  scrapedFrom:
                    description: Namespace of your monitoring, which may then also reach the metrics port.
                    type: string
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                x-kubernetes-validations:
                - message: 'metrics.podMonitor requires metrics.enabled: true, because otherwise there
                    are no metrics to scrape'
                  rule: '!(has(self.podMonitor) && self.podMonitor) || !has(self.enabled) || self.enabled'
              updateStrategy:
                description: How brokers are restarted when a change requires a restart.
                type: object
                properties:
                  type:
                    description: '`RollingUpdate`: the operator restarts one broker at a time. `Supervised`:
                      it first waits for `kubectl quorate approve`. `OnDelete`: a broker restarts only
                      when you delete its pod. Defaults to RollingUpdate.'
                    type: string
                    enum:
                    - RollingUpdate
                    - Supervised
                    - OnDelete
                  leader:
                    description: Whether to `Transfer` the leadership of the cluster leader (Kafka's controller),
                      which restarts last, or just to `Restart` it. Defaults to Transfer.
                    type: string
                    enum:
                    - Transfer
                    - Restart
                  windows:
                    description: Maintenance windows. A broker that is serving clients is restarted only
                      during a window. By default, brokers can be restarted at any time.
                    type: array
                    items:
                      type: object
                      properties:
                        days:
                          description: Days on which the window begins. Defaults to every day.
                          type: array
                          items:
                            type: string
                            enum:
                            - Mon
                            - Tue
                            - Wed
                            - Thu
                            - Fri
                            - Sat
                            - Sun
                          maxItems: 7
                        start:
                          description: Time of day at which the window begins, in UTC, for example 22:00.
                          type: string
                          maxLength: 5
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                        minutes:
                          description: Length of the window in minutes.
                          type: integer
                          minimum: 1
                          maximum: 1440
                      required:
                      - start
                      - minutes
                    maxItems: 16
                  timeoutPerNode:
                    description: How long the restart of a broker can be blocked before the cluster is
                      reported as Stalled. Defaults to 10m.
                    type: string
                    maxLength: 7
                    pattern: ^[1-9][0-9]{0,5}(s|m|h|d)$
              scaling:
                description: How brokers are removed, after their replicas have moved to other brokers.
                type: object
                properties:
                  timeout:
                    description: How long a drain can copy no data before the cluster is Stalled. The
                      drain continues. Defaults to 1h.
                    type: string
                    maxLength: 7
                    pattern: ^[1-9][0-9]{0,5}(s|m|h|d)$
                  keepAddresses:
                    description: How long drained brokers keep answering idle clients. Defaults to 6m.
                    type: string
                    maxLength: 7
                    pattern: ^[1-9][0-9]{0,5}(s|m|h|d)$
              balancer:
                description: The balancer, which replaces lost replicas, repairs the spread over racks,
                  relieves full disks and levels the load.
                type: object
                properties:
                  mode:
                    description: '`"on"`: move replicas and leaders. `advise`: only report the moves.
                      `"off"`: plan nothing. YAML needs the quotes. By default, the mode is on in a new
                      cluster, and advise in a cluster that a version without the balancer has created.
                      A change needs no restart.'
                    type: string
                    enum:
                    - 'off'
                    - advise
                    - 'on'
              disruption:
                description: Handling of voluntary disruptions, for example when a Kubernetes node is
                  drained.
                type: object
                properties:
                  pdb:
                    description: 'Whether to create PodDisruptionBudgets. `Auto`: one broker can be evicted,
                      and only while all brokers are up and all partitions are fully replicated. Flanking
                      nodes are evicted one at a time. `None`: do not create budgets. Defaults to Auto.'
                    type: string
                    enum:
                    - Auto
                    - None
              hibernate:
                description: Whether the cluster runs no pods, but keeps its volumes and data. Defaults
                  to false.
                type: boolean
              paused:
                description: Whether reconciliation is paused. The operator then updates only the status,
                  the label of the cluster leader's pod, the PodDisruptionBudgets, and the endpoints of
                  shared load balancers. Defaults to false.
                type: boolean
            required:
            - storage
            x-kubernetes-validations:
            - message: 'a cluster with ephemeral storage cannot hibernate: its data would be deleted with
                the pods'
              rule: '!(has(self.hibernate) && self.hibernate) || !(has(self.storage.type) && self.storage.type
                == ''ephemeral'')'
            - message: 'replicas must be between 1 and 99, unless a pool has brokers: a cluster needs
                at least one broker'
              rule: '!has(self.replicas) || self.replicas > 0 || (has(self.pools) && self.pools.exists(a,
                a.replicas > 0))'
            - message: 'the node IDs of two pools overlap: leave room for all replicas before the next
                firstNodeId. The default pool begins at 1'
              rule: '!has(self.pools) || self.pools.all(a, a.firstNodeId > (has(self.replicas) ? self.replicas
                : 3) && self.pools.all(b, a.name == b.name || b.firstNodeId < a.firstNodeId || (b.firstNodeId
                > a.firstNodeId && b.firstNodeId >= a.firstNodeId + a.replicas)))'
            - message: 'with ephemeral storage, the storage of a pool has only a size: remove its other
                fields'
              rule: '!has(self.pools) || !has(self.storage.type) || self.storage.type != ''ephemeral''
                || self.pools.all(a, !has(a.storage.class) && !has(a.storage.maxSize) && !has(a.storage.volumeAttributesClass))'
            - message: 'tls.enabled cannot be false while a listener uses TLS: set tls.httpProxy instead'
              rule: '!(has(self.tls) && has(self.tls.enabled)) || self.tls.enabled || (has(self.listeners)
                && self.listeners.all(a, !has(a.tls) || !a.tls))'
            - message: 'a listener with authentication of type oauth needs a token issuer: set sasl.oauthbearer.jwks.endpoint.url,
                sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience in config'
              rule: '!has(self.listeners) || !self.listeners.exists(a, has(a.authentication) && a.authentication.type
                == ''oauth'') || (has(self.config) && has(self.config.sasl__dot__oauthbearer__dot__jwks__dot__endpoint__dot__url)
                && has(self.config.sasl__dot__oauthbearer__dot__expected__dot__issuer) && has(self.config.sasl__dot__oauthbearer__dot__expected__dot__audience))'
            - message: 'listeners cannot be removed, because all clients would lose their listener. Keep
                them in the manifest or the Helm values, or first move the clients to {name: clients,
                port: 9093, tls: true, authentication: {type: scram}}'
              rule: has(self.listeners) || !has(oldSelf.listeners) || oldSelf.listeners.exists(a, a.name
                == 'clients' && a.port == 9093 && has(a.tls) && a.tls && has(a.authentication) && a.authentication.type
                == 'scram')
            - message: 'listeners replaces the defaults for ACLs and users, so set both. To keep everything,
                set authorization.mode: Enforce and defaultUsers: true, and list {name: clients, port:
                9093, tls: true, authentication: {type: scram}}'
              rule: has(oldSelf.listeners) || !has(self.listeners) || (has(self.authorization) && has(self.defaultUsers))
            - message: dashboard.oidc needs authorization, or every user of the provider has all permissions
              rule: '!has(self.dashboard) || !has(self.dashboard.oidc) || has(self.authorization) || !has(self.listeners)'
            - message: 'backup requires a place for the backups: set objectStore'
              rule: '!has(self.backup) || has(self.objectStore)'
            - message: 'bootstrap.recovery requires the store of the backup: set objectStore or bootstrap.recovery.objectStore'
              rule: '!has(self.bootstrap) || has(self.objectStore) || has(self.bootstrap.recovery.objectStore)'
            - message: 'bootstrap cannot be added to an existing cluster: restore the backup into a new
                BrokerCluster'
              rule: '!has(self.bootstrap) || has(oldSelf.bootstrap) || (has(self.bootstrap.recovery.ifExists)
                && self.bootstrap.recovery.ifExists)'
            - message: 'a directory as objectStore requires a volume that all brokers share: mount one
                with template.container.volumeMounts, or use a bucket'
              optionalOldSelf: true
              rule: '!has(self.objectStore) || !self.objectStore.url.startsWith(''/'') || (has(self.template)
                && has(self.template.container) && has(self.template.container.volumeMounts)) || (oldSelf.hasValue()
                && has(oldSelf.value().objectStore) && oldSelf.value().objectStore.url == self.objectStore.url)'
            - message: 'the schema registry needs port 8081 and the port name registry: give the listener
                another port or name'
              rule: '!(has(self.schemaRegistry) && has(self.schemaRegistry.enabled) && self.schemaRegistry.enabled)
                || !has(self.listeners) || self.listeners.all(a, a.port != 8081 && a.name != ''registry'')'
            - message: 'a processor with decode needs the schema registry: set schemaRegistry.enabled
                to true'
              rule: (has(self.schemaRegistry) && has(self.schemaRegistry.enabled) && self.schemaRegistry.enabled)
                || !has(self.flanking) || !has(self.flanking.processors) || self.flanking.processors.all(a,
                !has(a.decode) || !a.decode)
            - message: 'tables.objectStore.url overlaps objectStore.url: give the tables a prefix of their
                own'
              rule: '!has(self.tables) || !(has(self.objectStore)) || !((self.tables.objectStore.url +
                ''/'').replace(''//'', ''/'').startsWith((self.objectStore.url + ''/'').replace(''//'',
                ''/'')) || (self.objectStore.url + ''/'').replace(''//'', ''/'').startsWith((self.tables.objectStore.url
                + ''/'').replace(''//'', ''/'')))'
            - message: 'tables.objectStore.url overlaps bootstrap.recovery.objectStore.url: give the tables
                a prefix of their own'
              rule: '!has(self.tables) || !(has(self.bootstrap) && has(self.bootstrap.recovery.objectStore))
                || !((self.tables.objectStore.url + ''/'').replace(''//'', ''/'').startsWith((self.bootstrap.recovery.objectStore.url
                + ''/'').replace(''//'', ''/'')) || (self.bootstrap.recovery.objectStore.url + ''/'').replace(''//'',
                ''/'').startsWith((self.tables.objectStore.url + ''/'').replace(''//'', ''/'')))'
            - message: 'tables are written on flanking nodes: remove flanking.replicas, or set it to at
                least 1'
              rule: '!has(self.tables) || !has(self.flanking) || !has(self.flanking.replicas) || self.flanking.replicas
                > 0'
          status:
            description: Most recently observed status of the cluster.
            type: object
            properties:
              observedGeneration:
                description: The `metadata.generation` that the status is based on.
                type: integer
              conditions:
                description: Conditions of the cluster. Ready, Reconciling and Stalled summarize the others.
                type: array
                items:
                  type: object
                  properties:
                    type:
                      description: Type of the condition, for example Ready.
                      type: string
                      maxLength: 63
                    status:
                      description: Status of the condition. One of True, False, Unknown.
                      type: string
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      description: Reason for the status, in one CamelCase word.
                      type: string
                      maxLength: 128
                    message:
                      description: Human-readable explanation of the status.
                      type: string
                      maxLength: 1024
                    lastTransitionTime:
                      description: Last time that the status of the condition changed.
                      type: string
                      format: date-time
                    observedGeneration:
                      description: The `metadata.generation` that the condition is based on.
                      type: integer
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                maxItems: 32
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              unchangedSince:
                description: Last time that an ongoing operation made progress, or that an ongoing problem
                  changed. After ten minutes without a change, the cluster is reported as Stalled. Set
                  only while an operation or problem lasts.
                type: string
                format: date-time
              summary:
                description: Summary of the conditions. One of healthy, changing, degraded, stalled, down,
                  asleep (hibernated).
                type: string
                maxLength: 253
              clusterId:
                description: Cluster ID, which the brokers generated when they formed the cluster.
                type: string
                maxLength: 253
              operatorVersion:
                description: Version of the operator that wrote the status.
                type: string
                maxLength: 253
              operator:
                description: Lease of the operator that manages the cluster.
                type: string
                maxLength: 320
              operatorCandidate:
                description: Another operator, and when it asked to manage the cluster. It takes over
                  if the current one does not respond within a minute.
                type: string
                maxLength: 600
              version:
                description: 'Desired version: the tag of the image.'
                type: string
                maxLength: 253
              metadataVersion:
                description: Current feature level, which is the version of the cluster metadata. The
                  level never decreases, and the operator rolls out only images that support it.
                type: integer
              authorization:
                description: Authorization mode that is in effect on all brokers. Set only if authorization
                  is enabled.
                type: string
                enum:
                - LogOnly
                - Enforce
              images:
                description: Images that brokers ran recently, with the feature level that each supports.
                type: array
                items:
                  type: object
                  properties:
                    image:
                      description: Image, including its tag.
                      type: string
                      maxLength: 512
                    featureLevel:
                      description: Highest feature level that the image supports.
                      type: integer
                  required:
                  - image
                  - featureLevel
                maxItems: 8
                x-kubernetes-list-map-keys:
                - image
                x-kubernetes-list-type: map
              failedImage:
                description: Set if the requested image failed to run. The brokers then keep the previous
                  image until you request a different image or a restart.
                type: object
                properties:
                  image:
                    description: Image, including its tag.
                    type: string
                    maxLength: 512
                  pod:
                    description: Name of the pod in which the image failed.
                    type: string
                    maxLength: 253
                  reason:
                    description: Reason reported by Kubernetes, for example ImagePullBackOff.
                    type: string
                    maxLength: 63
                  restart:
                    description: Identifies the last restart request (`kubectl quorate roll`) before the
                      failure. The operator uses this value to detect a new request, and then tries the
                      image again.
                    type: string
                    maxLength: 512
                required:
                - image
                - pod
                - reason
              leader:
                description: Cluster leader (Kafka's controller), as reported by the brokers.
                type: object
                properties:
                  nodeId:
                    description: Broker ID of the leader.
                    type: integer
                  pod:
                    description: Name of the leader's pod.
                    type: string
                    maxLength: 253
                  epoch:
                    description: Leader epoch, which is the Raft term. It never decreases.
                    type: integer
                  since:
                    description: Time at which the operator first observed this leader.
                    type: string
                    format: date-time
                required:
                - nodeId
                - pod
                - epoch
                - since
              previousLeader:
                description: Previous cluster leader. Without a leader, its epoch shows which reports
                  are outdated.
                type: object
                properties:
                  nodeId:
                    description: Broker ID of the leader.
                    type: integer
                  pod:
                    description: Name of the leader's pod.
                    type: string
                    maxLength: 253
                  epoch:
                    description: Leader epoch, which is the Raft term. It never decreases.
                    type: integer
                  since:
                    description: Time at which the operator first observed this leader.
                    type: string
                    format: date-time
                required:
                - nodeId
                - pod
                - epoch
                - since
              leaderTransitions:
                description: Number of leader elections, as counted by the brokers.
                type: integer
              nodes:
                description: All nodes of the cluster with their roles.
                type: array
                items:
                  type: object
                  properties:
                    nodeId:
                      description: Node ID. Brokers have IDs from 1 to 99, flanking nodes from 101. A
                        broker's ID is the number in its pod's name plus one.
                      type: integer
                    pod:
                      description: Name of the node's pod.
                      type: string
                      maxLength: 253
                    pool:
                      description: Name of the broker's pool. Unset in the default pool.
                      type: string
                      maxLength: 253
                    role:
                      description: 'Role of the node. `broker`: it stores data, votes and can be elected
                        leader. `flanking`: it serves the HTTP Proxy and runs processors.'
                      type: string
                      enum:
                      - broker
                      - flanking
                    state:
                      description: 'State of the node: active, starting, down, filling (a new broker receives
                        replicas), draining (its replicas move away), or decommissioned (only its pod
                        is left).'
                      type: string
                      enum:
                      - active
                      - starting
                      - down
                      - filling
                      - draining
                      - decommissioned
                    ready:
                      description: Whether the node's pod is ready. A broker must also respond to the
                        operator to count as ready.
                      type: boolean
                    leader:
                      description: Whether the broker is the leader of the cluster.
                      type: boolean
                    incarnation:
                      description: ID of the broker's data directory. It changes when the disk is replaced.
                      type: string
                      maxLength: 253
                    version:
                      description: Version of the software that the node runs.
                      type: string
                      maxLength: 253
                    rack:
                      description: Rack of the broker.
                      type: string
                      maxLength: 253
                    lag:
                      description: Number of the broker's replicas that are not in sync, rounded down
                        to 0, 1, 10, 100 or 1000. Set only while the cluster has a leader.
                      type: integer
                    revision:
                      description: Revision of the pod template that the node's pod was created from.
                      type: string
                      maxLength: 253
                    needsRestart:
                      description: Whether the broker must be restarted to apply the current specification.
                      type: boolean
                    restartReason:
                      description: Reason for the restart, in one CamelCase word.
                      type: string
                      maxLength: 63
                  required:
                  - nodeId
                  - pod
                  - role
                  - state
                  - ready
                maxItems: 128
                x-kubernetes-list-map-keys:
                - nodeId
                x-kubernetes-list-type: map
              pools:
                description: The named pools, including those that are being removed.
                type: array
                items:
                  type: object
                  properties:
                    name:
                      description: Name of the pool.
                      type: string
                      maxLength: 32
                    firstNodeId:
                      description: Node ID of the pool's first broker.
                      type: integer
                    replicas:
                      description: Desired number of brokers.
                      type: integer
                    effectiveReplicas:
                      description: Current number of brokers.
                      type: integer
                    readyReplicas:
                      description: Number of ready brokers.
                      type: integer
                    removed:
                      description: True if the pool has left the spec.
                      type: boolean
                    capacity:
                      description: As `status.storage.capacity`.
                      type: string
                      maxLength: 32
                      minLength: 1
                      pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                  required:
                  - name
                  - firstNodeId
                maxItems: 99
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              replicas:
                description: Number of broker pods in the default pool.
                type: integer
              effectiveReplicas:
                description: Current number of brokers in the default pool, which moves toward `spec.replicas`.
                type: integer
              readyReplicas:
                description: Number of ready brokers in all pools.
                type: integer
              updatedReplicas:
                description: Number of brokers that match the current specification.
                type: integer
              updatedText:
                description: Number of updated brokers and desired number of brokers, for example 2/3.
                type: string
                maxLength: 253
              singlePointsOfFailure:
                description: Brokers, racks and Kubernetes nodes that the cluster cannot lose now, with
                  the topics that would stop. The list is empty if there are none, and unset while the
                  answer is not known.
                type: array
                items:
                  type: object
                  properties:
                    brokers:
                      description: IDs of the running brokers.
                      type: array
                      items:
                        type: integer
                      maxItems: 99
                    rack:
                      description: Name of the rack.
                      type: string
                      maxLength: 253
                    kubernetesNode:
                      description: Name of the shared node.
                      type: string
                      maxLength: 253
                    topics:
                      description: First ten of the topics that would stop accepting writes with acks=all.
                      type: array
                      items:
                        type: string
                        maxLength: 253
                      maxItems: 10
                    topicCount:
                      description: Number of topics that would stop.
                      type: integer
                    stopsMetadata:
                      description: Whether the remaining brokers could not elect a cluster leader.
                      type: boolean
                    message:
                      description: Human-readable explanation.
                      type: string
                      maxLength: 1024
                  required:
                  - brokers
                  - topics
                  - topicCount
                  - stopsMetadata
                  - message
                maxItems: 32
              findings:
                description: What the brokers find wrong with the cluster, the most urgent first. Unset
                  without a leader, or if the brokers' version makes no diagnosis.
                type: array
                items:
                  type: object
                  properties:
                    kind:
                      description: Kind of the finding, for example broker_down.
                      type: string
                      maxLength: 253
                    severity:
                      description: Urgency. One of outage, problem, risk, note.
                      type: string
                      maxLength: 253
                    message:
                      description: Human-readable description.
                      type: string
                      maxLength: 1024
                    steps:
                      description: The next step, followed by those to take if it is impossible or does
                        not help.
                      type: array
                      items:
                        type: object
                        properties:
                          action:
                            description: What to do, for example add_broker or wait.
                            type: string
                            maxLength: 253
                          text:
                            description: Human-readable instruction.
                            type: string
                            maxLength: 1024
                          brokers:
                            description: First ten IDs of the brokers that the step applies to.
                            type: array
                            items:
                              type: integer
                            maxItems: 10
                          topics:
                            description: First ten of the topics that the step applies to.
                            type: array
                            items:
                              type: string
                              maxLength: 253
                            maxItems: 10
                        required:
                        - action
                        - text
                      maxItems: 10
                  required:
                  - kind
                  - severity
                  - message
                  - steps
                maxItems: 32
              balancer:
                description: Work of the balancer, as the cluster leader reports it.
                type: object
                properties:
                  mode:
                    description: Mode that is in effect. One of off, advise, on.
                    type: string
                    maxLength: 253
                  paused:
                    description: Why the balancer postpones its work, for example because a broker restarts.
                    type: string
                    maxLength: 1024
                  moves:
                    description: Ten newest moves.
                    type: array
                    items:
                      type: object
                      properties:
                        topic:
                          description: Name of the topic.
                          type: string
                          maxLength: 253
                        partition:
                          description: Number of the partition.
                          type: integer
                        before:
                          description: Broker IDs before the move, with the preferred leader first.
                          type: array
                          items:
                            type: integer
                          maxItems: 99
                        after:
                          description: Broker IDs after the move.
                          type: array
                          items:
                            type: integer
                          maxItems: 99
                        state:
                          description: State of the move. One of advised, running, done, cancelled.
                          type: string
                          maxLength: 253
                        reason:
                          description: Human-readable reason for the move.
                          type: string
                          maxLength: 1024
                      required:
                      - topic
                      - partition
                      - before
                      - after
                      - state
                      - reason
                    maxItems: 10
                  problems:
                    description: Ten most urgent problems.
                    type: array
                    items:
                      type: object
                      properties:
                        message:
                          description: Cause of the problem, and what to do.
                          type: string
                          maxLength: 1024
                        topics:
                          description: First ten of the affected topics.
                          type: array
                          items:
                            type: string
                            maxLength: 253
                          maxItems: 10
                        waiting:
                          description: Whether the balancer expects to solve the problem later.
                          type: boolean
                      required:
                      - message
                      - topics
                      - waiting
                    maxItems: 10
                required:
                - mode
              rollout:
                description: Progress of a rolling restart. Set only while a restart is pending.
                type: object
                properties:
                  reason:
                    description: Reason for restarting the current broker, or the next broker if none
                      is restarting.
                    type: string
                    maxLength: 63
                  startedAt:
                    description: Time at which the operator allowed the rollout to start. The operator
                      limits how many clusters are rolled out at the same time.
                    type: string
                    format: date-time
                  revision:
                    description: Revision of the pod template that is being rolled out. If the update
                      strategy is Supervised, you must approve this revision.
                    type: string
                    maxLength: 253
                  current:
                    description: Name of the pod that is being restarted, or is next.
                    type: string
                    maxLength: 253
                  currentSince:
                    description: Time at which `current` last changed.
                    type: string
                    format: date-time
                  blockedBy:
                    description: Reasons why the restart is waiting. See `status.blockedBy` for details.
                    type: array
                    items:
                      type: string
                      maxLength: 63
                    maxItems: 16
                  remaining:
                    description: Brokers that still must be restarted.
                    type: array
                    items:
                      type: object
                      properties:
                        pod:
                          description: Name of the broker's pod.
                          type: string
                          maxLength: 253
                        reason:
                          description: Reason for the restart, for example ImageChanged.
                          type: string
                          maxLength: 63
                      required:
                      - pod
                      - reason
                    maxItems: 99
                    x-kubernetes-list-map-keys:
                    - pod
                    x-kubernetes-list-type: map
                  acceptedRisks:
                    description: Partitions with a single replica, which are unavailable during the restart.
                    type: array
                    items:
                      type: string
                      maxLength: 253
                    maxItems: 16
              scaling:
                description: Set while brokers are being added or removed.
                type: object
                properties:
                  phase:
                    description: Current phase.
                    type: string
                    enum:
                    - Joining
                    - CheckingRoom
                    - MovingData
                    - KeepingAddresses
                    - Releasing
                  since:
                    description: Start of the phase.
                    type: string
                    format: date-time
                required:
                - phase
                - since
              drain:
                description: Progress of the removal of brokers. Set only while brokers are being removed.
                type: object
                properties:
                  replicasLeft:
                    description: Number of partition replicas that have yet to be moved.
                    type: integer
                  bytesCopied:
                    description: Bytes that have been copied of the replicas that are moving now.
                    type: integer
                  unchangedSince:
                    description: Last time that the removal made progress. `scaling.timeout` starts then.
                    type: string
                    format: date-time
                required:
                - unchangedSince
              storage:
                description: Status of the brokers' PersistentVolumeClaims.
                type: object
                properties:
                  volumes:
                    description: Number of PersistentVolumeClaims.
                    type: integer
                  resizing:
                    description: PersistentVolumeClaims that have not reached the requested size yet.
                    type: array
                    items:
                      type: string
                      maxLength: 253
                    maxItems: 99
                  replacing:
                    description: PersistentVolumeClaims that will be replaced.
                    type: array
                    items:
                      type: string
                      maxLength: 253
                    maxItems: 99
                  orphaned:
                    description: Retained PersistentVolumeClaims that no broker uses.
                    type: array
                    items:
                      type: string
                      maxLength: 253
                    maxItems: 99
                  capacity:
                    description: Capacity of the largest volume. Set only while a volume expansion is
                      incomplete. To cancel the expansion, set `spec.storage.size` to this value.
                    type: string
                    maxLength: 32
                    pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                  size:
                    description: Largest size that a volume requests. Set only with `spec.storage.maxSize`.
                    type: string
                    maxLength: 32
              backup:
                description: Backups of this cluster. Set only if the cluster has an object store.
                type: object
                properties:
                  lastBackup:
                    description: Name of the newest completed backup in the store.
                    type: string
                    maxLength: 253
                    minLength: 1
                  lastBackupTime:
                    description: Point in time of the newest completed backup.
                    type: string
                    format: date-time
                    maxLength: 40
                  stored:
                    description: Number of backups in the store.
                    type: integer
                  lastScheduleTime:
                    description: Last time that the schedule created a BrokerBackup.
                    type: string
                    format: date-time
                    maxLength: 40
                  nextScheduleTime:
                    description: Next time of the schedule.
                    type: string
                    format: date-time
                    maxLength: 40
                  problem:
                    description: Why the store cannot be used, or why the last backup failed.
                    type: string
                    maxLength: 1024
                  lastVerifiedTime:
                    description: Point in time of the newest verified backup.
                    type: string
                    format: date-time
                    maxLength: 40
                  warning:
                    description: Set if the store has backups of an unrelated cluster with the same name.
                    type: string
                    maxLength: 1024
              objectStore:
                description: The cluster's relation to its object store.
                type: object
                properties:
                  state:
                    description: '`Owner`: the brokers may write and delete. `NotOwner`: another copy
                      of this cluster owns the store. `WrongStore`: a broker sees another store, or none.
                      `Unverified`: a broker could not check the store yet.'
                    type: string
                    enum:
                    - Owner
                    - NotOwner
                    - WrongStore
                    - Unverified
                  holdsRecords:
                    description: Whether tiered topics depend on records in the store.
                    type: boolean
                  ownershipTaken:
                    description: Set once `spec.objectStore.takeOwnership` has been used.
                    type: boolean
              recovery:
                description: Progress of `spec.bootstrap.recovery`.
                type: object
                properties:
                  state:
                    description: 'State of the restore. One of Restoring, Completed, Skipped. `Skipped`:
                      the volumes already contained a cluster, or `ifExists` found no backup.'
                    type: string
                    enum:
                    - Restoring
                    - Completed
                    - Skipped
                  backup:
                    description: Name of the chosen backup.
                    type: string
                    maxLength: 253
                    minLength: 1
                  backupTime:
                    description: Point in time of the backed-up data.
                    type: string
                    format: date-time
                    maxLength: 40
                  percent:
                    description: Percentage of the records that is downloaded.
                    type: integer
                  problem:
                    description: Why a broker cannot continue. The broker keeps retrying.
                    type: string
                    maxLength: 1024
                  candidates:
                    description: Backups to choose from, if the choice is unclear.
                    type: array
                    items:
                      type: object
                      properties:
                        backup:
                          description: Name of the backup.
                          type: string
                          maxLength: 253
                          minLength: 1
                        clusterId:
                          description: ID of the cluster.
                          type: string
                          maxLength: 1024
                        clusterName:
                          description: Name of the cluster, if it is known.
                          type: string
                          maxLength: 1024
                        cutAt:
                          description: Point in time of the backed-up data.
                          type: string
                          format: date-time
                          maxLength: 40
                        topics:
                          description: Number of topics in the backup.
                          type: integer
                        sizeBytes:
                          description: Size of all records in the backup.
                          type: integer
                      required:
                      - backup
                      - clusterId
                    maxItems: 100
                  warning:
                    description: A warning, such as that newer backups exist.
                    type: string
                    maxLength: 1024
                  differences:
                    description: How this cluster differs from the backed-up one.
                    type: array
                    items:
                      type: string
                      maxLength: 1024
                    maxItems: 100
                  reviewUntil:
                    description: Time until which the operator updates `expiring` and `undeclaredUsers`.
                    type: string
                    format: date-time
                    maxLength: 40
                  updatedAt:
                    description: Last time that `expiring` changed.
                    type: string
                    format: date-time
                    maxLength: 40
                  retentionHeldUntil:
                    description: Time from which retention applies to the restored topics.
                    type: string
                    format: date-time
                    maxLength: 40
                  expiring:
                    description: What retention will delete at `retentionHeldUntil`, largest first.
                    type: array
                    items:
                      type: object
                      properties:
                        topic:
                          description: Name of the topic.
                          type: string
                          maxLength: 253
                          minLength: 1
                        records:
                          description: Number of records.
                          type: integer
                        bytes:
                          description: Size of the records.
                          type: integer
                      required:
                      - topic
                      - records
                      - bytes
                    maxItems: 100
                  undeclaredUsers:
                    description: Restored users that have no BrokerUser, and keep their access.
                    type: array
                    items:
                      type: string
                      maxLength: 1024
                    maxItems: 100
                  keptSettings:
                    description: Retention settings from the backup that apply until `spec.config` sets
                      them.
                    type: array
                    items:
                      type: string
                      maxLength: 253
                      minLength: 1
                    maxItems: 100
                required:
                - state
              tables:
                description: Totals of all tables, updated every 30 seconds. Unset if unknown.
                type: object
                properties:
                  lag:
                    description: Records that are not written yet.
                    type: integer
                  errorRows:
                    description: Rows whose record did not fit.
                    type: integer
                  updatedAt:
                    description: Time of the last change.
                    type: string
                    format: date-time
                    maxLength: 40
                  count:
                    description: Number of tables.
                    type: integer
                  catalogUrl:
                    description: URL of the built-in catalog.
                    type: string
                    maxLength: 512
                    minLength: 1
              blockedBy:
                description: Reasons why operations are waiting.
                type: array
                items:
                  type: object
                  properties:
                    reason:
                      description: Reason, in one CamelCase word.
                      type: string
                      maxLength: 63
                    subject:
                      description: Object that the reason refers to, for example a pod.
                      type: string
                      maxLength: 253
                    message:
                      description: Human-readable explanation.
                      type: string
                      maxLength: 512
                  required:
                  - reason
                maxItems: 32
              readyText:
                description: Number of ready brokers and desired number of brokers, for example 2/3.
                type: string
                maxLength: 253
              selector:
                description: Label selector of the broker pods, for the scale subresource.
                type: string
                maxLength: 253
              flanking:
                description: Status of the flanking nodes.
                type: object
                properties:
                  replicas:
                    description: Number of pods.
                    type: integer
                  ready:
                    description: Number of ready pods.
                    type: integer
                  processors:
                    description: Status of each processor. The figures are updated about every 30 seconds.
                    type: array
                    items:
                      type: object
                      properties:
                        name:
                          description: Name of the processor.
                          type: string
                          maxLength: 63
                        state:
                          description: 'State of the processor. `Degraded`: it has a problem, but runs
                            on at least one node. `Failed`: it has a problem, and runs on no node. `Stopped`:
                            the cluster has no flanking nodes. `Removing`: its Kafka user is being deleted.'
                          type: string
                          enum:
                          - Starting
                          - Running
                          - Degraded
                          - Failed
                          - Stopped
                          - Removing
                        ready:
                          description: Number of nodes on which the processor runs.
                          type: integer
                        reason:
                          description: Current problem, in one CamelCase word.
                          type: string
                          maxLength: 63
                        message:
                          description: Explanation of the current problem.
                          type: string
                          maxLength: 1024
                        lag:
                          description: Input records that are not processed yet.
                          type: integer
                        processed:
                          description: Input records processed since the containers started.
                          type: integer
                        errors:
                          description: Errors since the containers started.
                          type: integer
                        deadLetters:
                          description: Records sent to the dead-letter topic since the containers started.
                          type: integer
                        lastError:
                          description: Most recent error of the processor. It remains after the processor
                            has recovered.
                          type: object
                          properties:
                            reason:
                              description: Kind of the error, in one CamelCase word.
                              type: string
                              maxLength: 63
                            message:
                              description: Text of the error.
                              type: string
                              maxLength: 1024
                            time:
                              description: Time of the error.
                              type: string
                              format: date-time
                          required:
                          - reason
                          - message
                          - time
                        updatedAt:
                          description: Time at which this entry last changed.
                          type: string
                          format: date-time
                      required:
                      - name
                      - state
                    maxItems: 32
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
              listeners:
                description: Addresses of each listener.
                type: array
                items:
                  type: object
                  properties:
                    name:
                      description: Name of the listener, as in `spec.listeners`.
                      type: string
                      maxLength: 253
                    type:
                      description: Type of the listener, as in `spec.listeners`.
                      type: string
                      maxLength: 253
                    bootstrapServers:
                      description: Bootstrap servers for Kafka clients. Set as soon as the address is
                        known.
                      type: string
                      maxLength: 512
                    addresses:
                      description: Addresses that the brokers advertise, in the order of the broker IDs.
                        A broker is omitted until its address is known.
                      type: array
                      items:
                        type: string
                        maxLength: 320
                      maxItems: 99
                  required:
                  - name
                  - type
                maxItems: 16
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              schemaRegistryUrl:
                description: URL of the schema registry inside Kubernetes. Set only if it is enabled.
                type: string
                maxLength: 253
            default:
              observedGeneration: -1
        x-kubernetes-validations:
        - rule: self.metadata.name.size() <= 40
          message: the name of a BrokerCluster must have at most 40 characters, because it becomes part
            of the names of pods and Services
        - rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
          message: the name of a BrokerCluster must start with a letter, end with a letter or digit, and
            contain only lowercase letters, digits and '-', because it becomes part of host names
        - rule: quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 ||
            (has(self.spec.storage.replace) && self.spec.storage.replace == 'Guided') || (has(self.status)
            && has(self.status.storage) && has(self.status.storage.capacity) && quantity(self.spec.storage.size).compareTo(quantity(self.status.storage.capacity))
            >= 0)
          message: 'storage.size cannot be decreased, because Kubernetes cannot shrink a volume. To cancel
            an expansion that has not completed on any volume, set storage.size to the value of status.storage.capacity.
            To replace the volumes with smaller ones, set storage.replace: Guided'
        - rule: '!has(self.spec.pools) || self.spec.pools.all(a, self.metadata.name.size() + a.name.size()
            <= 44)'
          message: 'the names of the BrokerCluster and of a pool must have at most 44 characters together:
            shorten the pool''s name'
        - rule: '!has(self.spec.pools) || !has(oldSelf.spec.pools) || self.spec.pools.all(a, oldSelf.spec.pools.all(b,
            a.name != b.name || quantity(a.storage.size).compareTo(quantity(b.storage.size)) >= 0 || (has(self.status)
            && has(self.status.pools) && self.status.pools.exists(c, c.name == a.name && has(c.capacity)
            && quantity(a.storage.size).compareTo(quantity(c.capacity)) >= 0))))'
          message: 'the storage.size of a pool cannot be decreased: move to a new pool, or cancel an expansion
            with the capacity in status.pools'
