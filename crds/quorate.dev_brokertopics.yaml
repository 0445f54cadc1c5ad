# Generated from operator/src/quorate_operator/model/ by `make generate`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: brokertopics.quorate.dev
spec:
  group: quorate.dev
  names:
    kind: BrokerTopic
    listKind: BrokerTopicList
    plural: brokertopics
    singular: brokertopic
    shortNames:
    - bt
    categories:
    - quorate
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - name: Cluster
      type: string
      jsonPath: .spec.clusterRef.name
    - name: Topic
      type: string
      jsonPath: .status.topicName
    - name: Partitions
      type: integer
      jsonPath: .status.partitions
    - name: Replicas
      type: integer
      jsonPath: .status.replicas
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: WhenDeleted
      type: string
      jsonPath: .spec.whenDeleted
      priority: 1
    - name: TopicID
      type: string
      jsonPath: .status.topicId
      priority: 1
    - name: Table
      type: string
      jsonPath: .status.table.state
      priority: 1
    - name: TableLag
      type: integer
      jsonPath: .status.table.lag
      priority: 1
    selectableFields:
    - jsonPath: .spec.topicName
    subresources:
      status: {}
    schema:
      openAPIV3Schema:
        type: object
        description: A topic of a BrokerCluster.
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
            description: Specification of the desired state of the topic.
            type: object
            properties:
              clusterRef:
                description: BrokerCluster that the topic belongs to. Cannot be changed.
                type: object
                properties:
                  name:
                    description: Name of the BrokerCluster.
                    type: string
                    maxLength: 40
                    minLength: 1
                  namespace:
                    description: Namespace of the BrokerCluster. Defaults to the namespace of this resource.
                      A cluster in another namespace must list this resource's namespace in its `spec.declarations`.
                    type: string
                    maxLength: 63
                    minLength: 1
                required:
                - name
                x-kubernetes-validations:
                - message: 'clusterRef cannot be changed: a topic cannot move between clusters. Create
                    another BrokerTopic for the other cluster'
                  rule: self == oldSelf
              topicName:
                description: Name of the topic in Kafka. Defaults to the name of this resource. Set this
                  field if the topic's name is not a valid Kubernetes resource name. Cannot be changed.
                type: string
                maxLength: 249
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                x-kubernetes-validations:
                - message: topicName cannot be '.', '..', or one of the internal topics __consumer_offsets
                    and __transaction_state
                  rule: '!(self in [''.'', ''..'', ''__consumer_offsets'', ''__transaction_state''])'
              partitions:
                description: Number of partitions. It can be increased but not decreased. An increase
                  changes which partition a key is written to. Defaults to the cluster's num.partitions
                  at the time when the topic is created.
                type: integer
                minimum: 1
                maximum: 10000
              replicas:
                description: Replication factor of the topic. If you change it, the brokers add or remove
                  replicas while clients continue. Defaults to the cluster's default.replication.factor.
                  If that is not set either, the factor follows the number of brokers, up to 3.
                type: integer
                minimum: 1
                maximum: 99
              config:
                description: Topic settings under Kafka's property names, for example retention.ms. A
                  value can be a string, a number or a boolean. The operator manages only the settings
                  that are listed here. If you remove a setting from this field, it is reset to its default.
                type: object
                maxProperties: 64
                additionalProperties:
                  maxLength: 1024
                  x-kubernetes-preserve-unknown-fields: true
              schemas:
                description: Schemas of the topic's keys and values, each with either `text` or `configMap`.
                  The operator registers them in this order, before it applies the settings in `config`
                  that check records. It never deletes a version. The cluster needs `schemaRegistry.enabled`.
                type: array
                items:
                  type: object
                  properties:
                    text:
                      description: The schema as text.
                      type: string
                      maxLength: 131072
                      minLength: 1
                    configMap:
                      description: Key of a ConfigMap in the namespace of this resource. The operator
                        follows its changes.
                      type: object
                      properties:
                        name:
                          description: Name of the ConfigMap.
                          type: string
                          maxLength: 253
                          minLength: 1
                        key:
                          description: Key whose value is the schema.
                          type: string
                          maxLength: 253
                          minLength: 1
                      required:
                      - name
                      - key
                    part:
                      description: Whether the schema describes keys or values. Defaults to value.
                      type: string
                      enum:
                      - key
                      - value
                    type:
                      description: Format of the schema. One of avro, protobuf, json.
                      type: string
                      enum:
                      - avro
                      - protobuf
                      - json
                    subject:
                      description: Subject of the schema. Defaults to TOPIC-key or TOPIC-value, in the
                        schema context that `config` names. Required if `config` names another strategy
                        than TopicNameStrategy.
                      type: string
                      maxLength: 255
                      minLength: 1
                    references:
                      description: The schemas that this schema imports, directly or indirectly, in any
                        order. Each has one of `text`, `configMap` and `version`.
                      type: array
                      items:
                        type: object
                        properties:
                          text:
                            description: The schema as text.
                            type: string
                            maxLength: 131072
                            minLength: 1
                          configMap:
                            description: Key of a ConfigMap in the namespace of this resource. The operator
                              follows its changes.
                            type: object
                            properties:
                              name:
                                description: Name of the ConfigMap.
                                type: string
                                maxLength: 253
                                minLength: 1
                              key:
                                description: Key whose value is the schema.
                                type: string
                                maxLength: 253
                                minLength: 1
                            required:
                            - name
                            - key
                          name:
                            description: 'Name under which the schema is imported: the path of a Protobuf
                              import, the `$ref` of a JSON schema, or the full name of an Avro type.'
                            type: string
                            maxLength: 255
                            minLength: 1
                          subject:
                            description: Subject of the imported schema. Defaults to `name`.
                            type: string
                            maxLength: 255
                            minLength: 1
                          version:
                            description: Version of the subject, if someone else registers the schema.
                            type: integer
                            minimum: 1
                            maximum: 2147483647
                        required:
                        - name
                        x-kubernetes-validations:
                        - message: a reference needs exactly one of text, configMap and version
                          rule: '[has(self.text), has(self.configMap), has(self.version)].exists_one(x,
                            x)'
                      maxItems: 64
                      x-kubernetes-list-map-keys:
                      - name
                      x-kubernetes-list-type: map
                  required:
                  - type
                  x-kubernetes-validations:
                  - message: a schema needs either text or configMap
                    rule: has(self.text) != has(self.configMap)
                maxItems: 32
              whenDeleted:
                description: 'What happens to the topic when this resource is deleted. `Retain`: keep
                  the topic and its records. `Delete`: delete the topic after 30 seconds, unless another
                  BrokerTopic declares it by then. Defaults to Retain.'
                type: string
                enum:
                - Retain
                - Delete
            required:
            - clusterRef
            x-kubernetes-validations:
            - message: topicName cannot be changed, since topics cannot be renamed. Create another BrokerTopic
                instead
              rule: has(self.topicName) == has(oldSelf.topicName) && (!has(self.topicName) || self.topicName
                == oldSelf.topicName)
          status:
            description: Most recently observed status of the topic.
            type: object
            properties:
              observedGeneration:
                description: The `metadata.generation` that the status is based on.
                type: integer
              conditions:
                description: 'Conditions of the resource: Ready, Reconciling and Stalled.'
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
                maxItems: 8
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              topicName:
                description: Name of the topic.
                type: string
                maxLength: 253
              topicId:
                description: Topic ID. Set only while this resource manages the topic.
                type: string
                maxLength: 253
              partitions:
                description: Number of partitions of the topic.
                type: integer
              replicas:
                description: Number of replicas of each partition of the topic.
                type: integer
              replicasManaged:
                description: Whether a lower `spec.replicas` removes replicas. It is false if the topic
                  has had more replicas than `spec.replicas` ever since this resource adopted it.
                type: boolean
              config:
                description: Topic settings that the operator has applied, in the normalized form in which
                  the brokers store them.
                type: object
                maxProperties: 128
                additionalProperties:
                  type: string
                  maxLength: 1024
              schemas:
                description: The registered versions of the schemas in `spec.schemas`.
                type: array
                items:
                  type: object
                  properties:
                    subject:
                      description: Subject of the schema.
                      type: string
                      maxLength: 255
                    version:
                      description: Version of the subject.
                      type: integer
                    id:
                      description: Schema ID, by which records name the schema.
                      type: integer
                    guid:
                      description: GUID of the schema.
                      type: string
                      maxLength: 64
                    digest:
                      description: Hash of the declaration and of the versions of its ConfigMaps.
                      type: string
                      maxLength: 64
                  required:
                  - subject
                  - version
                  - id
                  - guid
                  - digest
                maxItems: 32
              table:
                description: The topic's Iceberg table, updated about every 30 seconds. Set only with
                  `table.enable`.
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
                  state:
                    description: 'State of the table. `Starting`: it waits for the writer''s first report.
                      `NoWriter`: no writer reports, for example because the cluster has no `spec.tables`.
                      `Unknown`: the brokers cannot tell.'
                    type: string
                    enum:
                    - Ready
                    - Starting
                    - NoWriter
                    - Failing
                    - Unknown
                  message:
                    description: Problem or warning, if any.
                    type: string
                    maxLength: 1024
                  rows:
                    description: Number of rows.
                    type: integer
                  location:
                    description: URL of the table's files.
                    type: string
                    maxLength: 1024
                required:
                - state
            default:
              observedGeneration: -1
        x-kubernetes-validations:
        - rule: has(self.spec.topicName) || self.metadata.name.size() <= 249
          message: 'a topic name must have at most 249 characters: set spec.topicName to a shorter name'
        - rule: '!has(self.spec.partitions) || !has(self.status) || !has(self.status.partitions) || self.spec.partitions
            >= self.status.partitions || (has(oldSelf.spec.partitions) && self.spec.partitions == oldSelf.spec.partitions)'
          message: partitions cannot be decreased, because the records in the removed partitions would
            be lost. Create a topic with fewer partitions, and copy the records to it
