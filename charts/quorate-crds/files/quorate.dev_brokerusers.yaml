# Generated from operator/src/quorate_operator/model/ by `make generate`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: brokerusers.quorate.dev
spec:
  group: quorate.dev
  names:
    kind: BrokerUser
    listKind: BrokerUserList
    plural: brokerusers
    singular: brokeruser
    shortNames:
    - bu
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
    - name: User
      type: string
      jsonPath: .status.userName
    - name: Authentication
      type: string
      jsonPath: .spec.authentication.type
    - name: Secret
      type: string
      jsonPath: .status.binding.name
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    selectableFields:
    - jsonPath: .spec.userName
    - jsonPath: .spec.groupName
    subresources:
      status: {}
    schema:
      openAPIV3Schema:
        type: object
        description: A user of a BrokerCluster.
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
            description: Specification of the desired state of the user.
            type: object
            properties:
              clusterRef:
                description: BrokerCluster that the user belongs to. Cannot be changed.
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
                - message: 'clusterRef cannot be changed: create another BrokerUser for the other cluster'
                  rule: self == oldSelf
              userName:
                description: Name of the user in Kafka. Defaults to the name of this resource. Set this
                  field if the user's name is not a valid Kubernetes resource name. Only a user without
                  `authentication` can have a colon, slash, comma, vertical bar or equals sign in its
                  name. Cannot be changed.
                type: string
                maxLength: 256
                minLength: 1
                pattern: ^[a-zA-Z0-9._@+:|/=,-]+$
              groupName:
                description: Name of a group of users. If it is set, the resource declares the `acls`
                  of the principal `Group:NAME` instead of a user. Cannot be changed.
                type: string
                maxLength: 250
                minLength: 1
                pattern: ^[a-zA-Z0-9._@+:|/=, -]+$
              authentication:
                description: How the user authenticates. Omit this field for a user who gets a token from
                  an identity provider. The user then has only ACLs and quotas, and no password or Secret.
                type: object
                properties:
                  type:
                    description: Authentication mechanism. With `scram-sha-512` or `scram-sha-256`, the
                      user has a password. With `tls`, the user has a client certificate that the operator
                      issues and renews.
                    type: string
                    enum:
                    - scram-sha-512
                    - scram-sha-256
                    - tls
                  password:
                    description: Password of the user. By default, the operator generates a random password.
                    type: object
                    properties:
                      valueFrom:
                        description: Source of the password.
                        type: object
                        properties:
                          secretKeyRef:
                            description: A key of a Secret in the namespace of this resource.
                            type: object
                            properties:
                              name:
                                description: Name of the Secret.
                                type: string
                                maxLength: 253
                                minLength: 1
                                x-kubernetes-validations:
                                - message: the name of a Secret can contain only lowercase letters, digits,
                                    '-' and '.', and each dot-separated part must begin and end with a
                                    letter or digit
                                  optionalOldSelf: true
                                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                                    || (oldSelf.hasValue() && oldSelf.value() == self)
                              key:
                                description: Key in the Secret.
                                type: string
                                maxLength: 253
                                minLength: 1
                            required:
                            - name
                            - key
                        required:
                        - secretKeyRef
                    required:
                    - valueFrom
                required:
                - type
                x-kubernetes-validations:
                - message: password is not allowed if the authentication type is tls, because the user
                    authenticates with a certificate
                  rule: self.type != 'tls' || !has(self.password)
              acls:
                description: ACLs of the user. If the cluster enforces authorization, a user without ACLs
                  or groups has no permissions. The operator deletes any ACLs of the user that are not
                  listed here.
                type: array
                items:
                  type: object
                  properties:
                    type:
                      description: Whether the rule allows or denies the operations. Deny rules take precedence.
                        Defaults to allow.
                      type: string
                      enum:
                      - allow
                      - deny
                    resource:
                      description: Resources that a rule applies to.
                      type: object
                      properties:
                        type:
                          description: Type of the resources. One of topic, group, transactionalId, subject,
                            cluster. A subject belongs to the schema registry. The rules for a topic also
                            apply to the subjects TOPIC-key and TOPIC-value.
                          type: string
                          enum:
                          - topic
                          - group
                          - transactionalId
                          - subject
                          - cluster
                        name:
                          description: Name or name prefix of the resource. `*` matches all resources.
                            Must not be set if the type is cluster.
                          type: string
                          maxLength: 1024
                          minLength: 1
                        patternType:
                          description: Whether `name` is the whole name or a prefix. One of literal, prefix.
                            Defaults to literal.
                          type: string
                          enum:
                          - literal
                          - prefix
                      required:
                      - type
                      x-kubernetes-validations:
                      - message: resource.name is required for the types topic, group, transactionalId
                          and subject, and must be omitted for the type cluster
                        rule: has(self.name) == (self.type != 'cluster')
                    operations:
                      description: Kafka operations that the rule applies to, for example Read, Write
                        or Describe.
                      type: array
                      items:
                        type: string
                        enum:
                        - All
                        - Read
                        - Write
                        - Create
                        - Delete
                        - Alter
                        - Describe
                        - ClusterAction
                        - DescribeConfigs
                        - AlterConfigs
                        - IdempotentWrite
                        - TwoPhaseCommit
                      maxItems: 16
                      minItems: 1
                      x-kubernetes-list-type: set
                    host:
                      description: Client address that the rule applies to. Defaults to `*`, which matches
                        all addresses.
                      type: string
                      maxLength: 255
                      minLength: 1
                  required:
                  - resource
                  - operations
                maxItems: 256
              groups:
                description: Groups that the user belongs to. The ACLs of the principal `Group:NAME` also
                  apply to the user. The operator removes the user from all other stored groups.
                type: array
                items:
                  type: string
                  maxLength: 256
                  minLength: 1
                maxItems: 256
                x-kubernetes-list-type: set
              quotas:
                description: Quotas of the user. Each broker applies them to the combined traffic of all
                  the user's clients.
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
              secretName:
                description: Name of the Secret to which the operator writes the credentials and the client
                  configuration. Defaults to the name of this resource.
                type: string
                maxLength: 253
                minLength: 1
                x-kubernetes-validations:
                - message: the name of a Secret can contain only lowercase letters, digits, '-' and '.',
                    and each dot-separated part must begin and end with a letter or digit
                  optionalOldSelf: true
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    || (oldSelf.hasValue() && oldSelf.value() == self)
              pkcs12:
                description: 'Whether the Secret also contains PKCS #12 stores: the truststore `ca.p12`
                  and, if the authentication type is tls, the keystore `user.p12`. Their passwords are
                  in `ca.password` and `user.password`. Defaults to false.'
                type: boolean
              template:
                description: Metadata to add to the objects that the operator creates for the user.
                type: object
                properties:
                  secret:
                    description: Metadata to add to the user's Secret.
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
            required:
            - clusterRef
            x-kubernetes-validations:
            - message: userName cannot be changed, since users cannot be renamed. Create another BrokerUser
                instead
              rule: has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName
                == oldSelf.userName)
            - message: with authentication, userName can contain only letters, digits and the characters
                . _ @ + -
              rule: '!has(self.authentication) || !has(self.userName) || self.userName.matches(''^[a-zA-Z0-9._@+-]+$'')'
            - message: groupName cannot be changed. Create another BrokerUser instead
              rule: has(self.groupName) == has(oldSelf.groupName) && (!has(self.groupName) || self.groupName
                == oldSelf.groupName)
            - message: 'a group has only acls: remove userName, authentication, groups and quotas'
              rule: '!has(self.groupName) || !(has(self.userName) || has(self.authentication) || has(self.groups)
                || has(self.quotas))'
            - message: 'a user without authentication has no Secret: set authentication.type, or remove
                secretName'
              rule: has(self.authentication) || !has(self.secretName)
          status:
            description: Most recently observed status of the user.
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
              userName:
                description: Name of the user, or `Group#NAME` for a group. Set while this resource manages
                  it.
                type: string
                maxLength: 256
              binding:
                description: Reference to the user's Secret, as defined by the Service Binding specification.
                type: object
                properties:
                  name:
                    description: Name of the Secret.
                    type: string
                    maxLength: 253
                required:
                - name
            default:
              observedGeneration: -1
        x-kubernetes-validations:
        - rule: '!has(self.spec.authentication) || self.spec.authentication.type != ''tls'' || (has(self.spec.userName)
            ? self.spec.userName.size() : self.metadata.name.size()) <= 64'
          message: 'with tls authentication, the user name must have at most 64 characters, because it
            becomes the common name (CN) of the certificate: set spec.userName to a shorter name'
