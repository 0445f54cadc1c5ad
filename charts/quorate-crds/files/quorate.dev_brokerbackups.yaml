# Generated from operator/src/quorate_operator/model/ by `make generate`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: brokerbackups.quorate.dev
spec:
  group: quorate.dev
  names:
    kind: BrokerBackup
    listKind: BrokerBackupList
    plural: brokerbackups
    singular: brokerbackup
    shortNames:
    - bb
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
    - name: Backup
      type: string
      jsonPath: .status.backupName
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Bytes
      type: integer
      jsonPath: .status.sizeBytes
      priority: 1
    - name: Uploaded
      type: integer
      jsonPath: .status.uploadedBytes
      priority: 1
    subresources:
      status: {}
    schema:
      openAPIV3Schema:
        type: object
        description: A backup of a BrokerCluster.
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
            description: Specification of the backup. Cannot be changed.
            type: object
            properties:
              clusterRef:
                description: BrokerCluster to back up. It must be in the same namespace, and have an `objectStore`.
                type: object
                properties:
                  name:
                    description: Name of the BrokerCluster.
                    type: string
                    maxLength: 40
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                required:
                - name
              full:
                description: Whether to upload all records, even those that an earlier backup has stored.
                  Use this after a verification has found damage. Defaults to false.
                type: boolean
              verify:
                description: Whether the brokers read the backup back from the store before it counts
                  as completed. Defaults to false.
                type: boolean
            required:
            - clusterRef
          status:
            description: Most recently observed status of the backup.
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
              backupName:
                description: Name of the backup in the store, for `spec.bootstrap.recovery.backup`.
                type: string
                maxLength: 253
              clusterId:
                description: ID of the cluster.
                type: string
                maxLength: 253
              backupTime:
                description: Point in time of the backed-up data.
                type: string
                format: date-time
                maxLength: 40
              completionTime:
                description: Time at which the upload was complete.
                type: string
                format: date-time
                maxLength: 40
              topics:
                description: Number of topics in the backup.
                type: integer
              sizeBytes:
                description: Size of all records in the backup.
                type: integer
              uploadedBytes:
                description: Bytes uploaded so far. Records from earlier backups are not uploaded again.
                type: integer
              verified:
                description: Set if the brokers have read the backup back from the store.
                type: boolean
              attempts:
                description: Number of times that the backup was started. The limit is 3.
                type: integer
            default:
              observedGeneration: -1
        x-kubernetes-validations:
        - rule: self.spec == oldSelf.spec
          message: 'spec cannot be changed: create another BrokerBackup'
