# Generated from operator/src/quorate_operator/model/ by `make generate`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: brokermirrors.quorate.dev
spec:
  group: quorate.dev
  names:
    kind: BrokerMirror
    listKind: BrokerMirrorList
    plural: brokermirrors
    singular: brokermirror
    shortNames:
    - bm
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
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Reason
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
    - name: Topics
      type: integer
      jsonPath: .status.topics
    - name: Promoted
      type: integer
      jsonPath: .status.promotedTopics
    - name: Lag
      type: integer
      jsonPath: .status.lagRecords
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Source
      type: string
      jsonPath: .spec.source.bootstrapServers
      priority: 1
    - name: Switchover
      type: integer
      jsonPath: .status.switchoverSequence
      priority: 1
    subresources:
      status: {}
    schema:
      openAPIV3Schema:
        type: object
        description: A copy of another cluster's topics in a BrokerCluster, with the same offsets.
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
            description: Specification of the mirror. In patterns, `*` matches any text and `?` one character.
            type: object
            properties:
              clusterRef:
                description: BrokerCluster that receives the copy, in this namespace. Cannot be changed.
                type: object
                properties:
                  name:
                    description: Name of the BrokerCluster.
                    type: string
                    maxLength: 40
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                required:
                - name
              source:
                description: 'Cluster to copy from: Apache Kafka, or another Quorate cluster. Its Secrets
                  must be in the namespace of this resource.'
                type: object
                properties:
                  bootstrapServers:
                    description: Addresses of the source, as HOST:PORT separated by commas. If you change
                      them, they must lead to the same cluster.
                    type: string
                    maxLength: 2048
                    minLength: 1
                  tls:
                    description: 'Encrypts the connections to the source. Use `tls: {}` to trust the CAs
                      of the brokers'' image.'
                    type: object
                    properties:
                      caSecretName:
                        description: Name of the Secret with the CA certificates to trust, as PEM.
                        type: string
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      caKey:
                        description: Key of the certificates in the Secret. Defaults to ca.crt.
                        type: string
                        maxLength: 253
                        minLength: 1
                  authentication:
                    description: How the brokers authenticate to the source. When the Secret changes,
                      they get the new credentials without a restart.
                    type: object
                    properties:
                      type:
                        description: Authentication mechanism. One of scram-sha-512, scram-sha-256, plain,
                          tls, oauth, aws-msk-iam.
                        type: string
                        enum:
                        - scram-sha-512
                        - scram-sha-256
                        - plain
                        - tls
                        - oauth
                        - aws-msk-iam
                      secretName:
                        description: Name of the Secret with the password, the client's secret, or the
                          client certificate and its key. The default keys fit the Secret of a BrokerUser
                          or of Strimzi's KafkaUser. For aws-msk-iam, the Secret is optional, and has
                          the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`.
                        type: string
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      username:
                        description: Name of the user. Defaults to the key `username` of the Secret.
                        type: string
                        maxLength: 253
                        minLength: 1
                      passwordKey:
                        description: Key of the password in the Secret. Defaults to password.
                        type: string
                        maxLength: 253
                        minLength: 1
                      certificateKey:
                        description: Key of the client certificate in the Secret. Defaults to user.crt.
                        type: string
                        maxLength: 253
                        minLength: 1
                      privateKeyKey:
                        description: Key of the certificate's private key in the Secret. Defaults to user.key.
                        type: string
                        maxLength: 253
                        minLength: 1
                      oauth:
                        description: Client credentials for the type oauth. The brokers request and renew
                          the tokens.
                        type: object
                        properties:
                          tokenUrl:
                            description: URL of the identity provider's token endpoint.
                            type: string
                            maxLength: 2048
                            pattern: ^https?://[^@ ]+$
                          clientId:
                            description: ID of the client.
                            type: string
                            maxLength: 1024
                            minLength: 1
                          clientSecretKey:
                            description: Key of the client's secret in the Secret. Defaults to clientSecret.
                            type: string
                            maxLength: 253
                            minLength: 1
                          scope:
                            description: Scopes, separated by spaces.
                            type: string
                            maxLength: 1024
                            minLength: 1
                          audience:
                            description: Audience to ask for.
                            type: string
                            maxLength: 1024
                            minLength: 1
                          extensions:
                            description: SASL extensions as NAME=VALUE, such as `logicalCluster=lkc-1234`.
                            type: array
                            items:
                              type: string
                              maxLength: 1024
                              minLength: 1
                            maxItems: 16
                          tls:
                            description: CAs of the token endpoint. Defaults to those of the image.
                            type: object
                            properties:
                              caSecretName:
                                description: Name of the Secret with the CA certificates to trust, as
                                  PEM.
                                type: string
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              caKey:
                                description: Key of the certificates in the Secret. Defaults to ca.crt.
                                type: string
                                maxLength: 253
                                minLength: 1
                        required:
                        - tokenUrl
                        - clientId
                      aws:
                        description: Options for the type aws-msk-iam. Without `secretName`, the brokers
                          use the AWS identity of their pods.
                        type: object
                        properties:
                          region:
                            description: Region of the source. Defaults to the one in its host names.
                            type: string
                            maxLength: 1024
                            minLength: 1
                          roleArn:
                            description: ARN of a role to assume.
                            type: string
                            maxLength: 1024
                            minLength: 1
                          externalId:
                            description: External ID of that role.
                            type: string
                            maxLength: 1024
                            minLength: 1
                    required:
                    - type
                    x-kubernetes-validations:
                    - message: 'this type of authentication needs a Secret: set secretName'
                      rule: self.type == 'aws-msk-iam' || has(self.secretName)
                    - message: the type oauth and the field oauth need each other
                      rule: (self.type == 'oauth') == has(self.oauth)
                    - message: 'aws applies only to the type aws-msk-iam: remove it'
                      rule: self.type == 'aws-msk-iam' || !has(self.aws)
                  schemaRegistry:
                    description: Schema registry to copy through its REST API, instead of the topic `_schemas`.
                    type: object
                    properties:
                      url:
                        description: URL of the registry.
                        type: string
                        maxLength: 2048
                        pattern: ^https?://[^@ ]+$
                      secretName:
                        description: Name of a Secret with the keys `username` and `password`.
                        type: string
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      tls:
                        description: CAs of the registry. Defaults to those of the image.
                        type: object
                        properties:
                          caSecretName:
                            description: Name of the Secret with the CA certificates to trust, as PEM.
                            type: string
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          caKey:
                            description: Key of the certificates in the Secret. Defaults to ca.crt.
                            type: string
                            maxLength: 253
                            minLength: 1
                    required:
                    - url
                required:
                - bootstrapServers
                x-kubernetes-validations:
                - message: 'authentication with a client certificate needs TLS: set source.tls'
                  rule: '!has(self.authentication) || self.authentication.type != ''tls'' || has(self.tls)'
              topics:
                description: Patterns of the topics to copy. The internal topics of brokers and their
                  management tools are matched only by a pattern that begins with `_`. Defaults to `*`.
                type: array
                items:
                  type: string
                  maxLength: 249
                  minLength: 1
                maxItems: 256
              excludeTopics:
                description: Patterns of topics not to copy.
                type: array
                items:
                  type: string
                  maxLength: 249
                  minLength: 1
                maxItems: 256
              groups:
                description: Patterns of the consumer groups whose offsets are copied. Defaults to `*`.
                type: array
                items:
                  type: string
                  maxLength: 249
                  minLength: 1
                maxItems: 256
              excludeGroups:
                description: Patterns of groups not to copy.
                type: array
                items:
                  type: string
                  maxLength: 249
                  minLength: 1
                maxItems: 256
              acls:
                description: Whether to copy ACLs. Those of a user that has a BrokerUser are never copied.
                  Defaults to true.
                type: boolean
              excludePrincipals:
                description: Principals whose ACLs are not copied, such as `User:admin`.
                type: array
                items:
                  type: string
                  maxLength: 249
                  minLength: 1
                maxItems: 256
              schemas:
                description: Whether to copy the source's schemas. Defaults to true.
                type: boolean
              replicas:
                description: Replication factor of the topics that the mirror creates. Defaults to the
                  cluster's default.replication.factor.
                type: integer
                minimum: 1
                maximum: 99
              throttleBytesPerSecond:
                description: 'Limit of the copy''s rate, for all brokers together. Defaults to 0: no limit.'
                type: integer
                minimum: 0
                maximum: 1000000000000
              initialRole:
                description: Role of this cluster in a new pair of clusters that mirror each other. Only
                  the primary creates the topics of `BrokerTopic`s. It has no effect once either cluster
                  has a role, so it can stay after a swap or a failover. One of Primary, Standby.
                type: string
                enum:
                - Primary
                - Standby
              accept:
                description: With `open-copy`, topics are copied even if this cluster lacks the authentication
                  or the ACLs that protect them at the source.
                type: array
                items:
                  type: string
                  enum:
                  - open-copy
                maxItems: 1
              paused:
                description: Whether to stop copying. A pause cancels a promotion that is still waiting,
                  and postpones a new switchover unless it is forced. Defaults to false.
                type: boolean
              switchover:
                description: Request to switch topics. The operator carries out each request once, so
                  that an older manifest cannot undo a later switchover. If the request's plan has an
                  obstacle or a risk that is not accepted, nothing changes, and the operator tries again.
                type: object
                properties:
                  sequence:
                    description: Number of the request, which must be higher than `status.switchoverSequence`.
                      A request that is already present when the operator creates or adopts the mirror
                      is not carried out.
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  action:
                    description: '`Promote`: finish the copy, and make the topics writable. `Reverse`:
                      stop writes to the topics as soon as the source is ready to take them, and copy
                      them from the source once they are promoted there. `Drill`: make the topics writable
                      at once, without any effect on the source. `Follow`: end a drill or call off a promotion,
                      and copy the topics again.'
                    type: string
                    enum:
                    - Promote
                    - Reverse
                    - Drill
                    - Follow
                  topics:
                    description: Names or patterns of the topics. Defaults to all of the mirror.
                    type: array
                    items:
                      type: string
                      maxLength: 249
                      minLength: 1
                    maxItems: 256
                  accept:
                    description: Risks of the request's plan that you accept.
                    type: array
                    items:
                      type: string
                      enum:
                      - missing-records
                      - writable-source
                      - left-out-topics
                      - stale-copy
                      - missing-schemas
                      - unready-source
                      - active-writers
                      - local-records
                    maxItems: 16
                  force:
                    description: Whether to promote without the source, and give up what has not been
                      copied. Defaults to false.
                    type: boolean
                  allowWritableSource:
                    description: Whether to promote although the source is a Quorate cluster that still
                      accepts writes. Defaults to false.
                    type: boolean
                required:
                - sequence
                - action
                x-kubernetes-validations:
                - message: 'a switchover is carried out only once: increase sequence to request another
                    one'
                  rule: self.sequence != oldSelf.sequence || self == oldSelf
                - message: 'force applies only to the action Promote: remove it'
                  rule: self.action == 'Promote' || !has(self.force) || !self.force
            required:
            - clusterRef
            - source
          status:
            description: Most recently observed status of the mirror, which is updated about once a minute.
              Each list has at most 20 entries, and `quorate mirror status` shows all.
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
              sourceClusterId:
                description: ID of the source cluster.
                type: string
                maxLength: 253
              role:
                description: Primary or Standby, if this cluster and the source mirror each other.
                type: string
                maxLength: 253
              topics:
                description: Number of topics of the mirror.
                type: integer
              promotedTopics:
                description: Number of topics that are promoted, and accept writes.
                type: integer
              lagRecords:
                description: Records that remain to be copied. Absent if unknown.
                type: integer
              lagSeconds:
                description: Time since the copy was last complete. Absent if unknown.
                type: integer
              switchoverSequence:
                description: Highest `spec.switchover.sequence` that has been used.
                type: integer
              warnings:
                description: Topics, settings, group offsets and ACLs that need attention.
                type: array
                items:
                  type: string
                  maxLength: 1024
                maxItems: 20
              gaveUp:
                description: What forced promotions have given up.
                type: array
                items:
                  type: string
                  maxLength: 1024
                maxItems: 20
            default:
              observedGeneration: -1
        x-kubernetes-validations:
        - rule: self.spec.clusterRef == oldSelf.spec.clusterRef
          message: 'clusterRef cannot be changed: create another BrokerMirror'
