# Written by `cargo xtask crds` from operator/api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaybackupschedules.mainstay.dev
spec:
  group: mainstay.dev
  names:
    categories:
    - mainstay
    kind: MainstayBackupSchedule
    plural: mainstaybackupschedules
    shortNames:
    - mbs
    singular: mainstaybackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: CLUSTER
      type: string
    - jsonPath: .spec.schedule
      name: SCHEDULE
      type: string
    - jsonPath: .spec.suspend
      name: SUSPEND
      type: boolean
    - jsonPath: .status.lastSuccessAt
      name: LAST
      type: date
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: READY
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Regular backups of a MainstayCluster.
        properties:
          spec:
            description: Regular backups of a cluster.
            properties:
              cluster:
                description: Name of the `MainstayCluster` in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                - message: 'cluster cannot be changed: create another schedule'
                  rule: self == oldSelf
              continuous:
                description: Also copy every write to the destination within seconds. Any second or revision can then be restored.
                nullable: true
                properties:
                  encryptionKeySecret:
                    description: The same as `destination.encryptionKeySecret`.
                    nullable: true
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    required:
                    - name
                    type: object
                  retention:
                    default: 7d
                    description: 'How far back a restore can go, in hours or days: `36h`, `30d`. Default: `7d`.'
                    maxLength: 5
                    pattern: ^[1-9][0-9]{0,3}[hd]$
                    type: string
                type: object
              destination:
                description: Where the snapshots are stored.
                properties:
                  azure:
                    description: A container of Azure Blob Storage.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        pattern: ^[a-z0-9]+$
                        type: string
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 3
                        type: string
                      credentialsSecret:
                        description: |-
                          Secret with the key `accessKey` (an access key of the storage account) or `sasToken` (a shared access
                          signature). If left out, the pod uses its own identity: Microsoft Entra Workload ID or the managed identity
                          of the node.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the storage account, if it is not `https://<account>.blob.core.windows.net`.
                        maxLength: 512
                        minLength: 8
                        nullable: true
                        pattern: ^https?://
                        type: string
                      prefix:
                        description: Prefix of the names in the container.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - account
                    - container
                    type: object
                  encryptionKeySecret:
                    description: Encrypts every backup and archive that is stored here. Without this key, they cannot be restored.
                    nullable: true
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    required:
                    - name
                    type: object
                  gcs:
                    description: A bucket of Google Cloud Storage.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                      credentialsSecret:
                        description: |-
                          Secret with the key `key.json`: the key file of a Google service account. If left out, the pod uses its own
                          identity: Workload Identity Federation for GKE or the service account of the node.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the store, if it is not `https://storage.googleapis.com`.
                        maxLength: 512
                        minLength: 8
                        nullable: true
                        pattern: ^https?://
                        type: string
                      prefix:
                        description: Prefix of the names in the bucket.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                  proxy:
                    description: |-
                      URL of the HTTP proxy through which the pods reach the bucket, such as `http://proxy.example:3128`. Default: the
                      variables `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` in `podTemplate.env` of the cluster. Use these for a proxy
                      with a password.
                    maxLength: 512
                    minLength: 8
                    nullable: true
                    pattern: ^https?://[^@/ ]+/?$
                    type: string
                  s3:
                    description: A bucket of Amazon S3, or of a store with the same API.
                    nullable: true
                    properties:
                      addressingStyle:
                        description: Where the name of a bucket is in a URL.
                        enum:
                        - Path
                        - VirtualHosted
                        nullable: true
                        type: string
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                      checksum:
                        description: The checksum of an upload.
                        enum:
                        - SHA256
                        - None
                        nullable: true
                        type: string
                      credentialsSecret:
                        description: |-
                          Secret with the keys `accessKeyID` and `secretAccessKey`, `sessionToken` if these are temporary, and `ca.crt`
                          if the store's CA is private. If left out, the pod uses its own identity: IAM roles for service accounts, EKS
                          Pod Identity or the role of the node. A plain name instead of the object is deprecated.
                        maxItems: 0
                        maxLength: 253
                        maxProperties: 1
                        maximum: 0
                        minItems: 1
                        minLength: 1
                        minimum: 1
                        not:
                          enum:
                          - true
                          - false
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                            type: string
                        required:
                        - name
                        x-kubernetes-preserve-unknown-fields: true
                      endpoint:
                        description: URL of the store, if it is not Amazon's, without the name of the bucket.
                        maxLength: 512
                        minLength: 8
                        nullable: true
                        pattern: ^https?://
                        type: string
                      prefix:
                        description: Prefix of the keys in the bucket.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      region:
                        description: |-
                          Region of the bucket; `us-east-1` if left out. Without a `credentialsSecret` the default is the region that
                          AWS sets in the pod: the region of the Kubernetes cluster.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                  serviceAccountName:
                    description: |-
                      Service account of the same namespace for all pods that read or write the snapshot. Default: `default`. If it
                      is linked to an identity of the cloud, a bucket needs no `credentialsSecret`. The member pods of a new cluster
                      use this account only while they restore the snapshot.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  volume:
                    description: A PersistentVolumeClaim of the same namespace.
                    nullable: true
                    properties:
                      claimName:
                        description: Name of the PersistentVolumeClaim.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                      path:
                        description: Folder in the volume; its root if left out.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: a destination needs exactly one of volume, s3, gcs and azure
                  rule: '[has(self.volume), has(self.s3), has(self.gcs), has(self.azure)].exists_one(given, given)'
              keep:
                default: 7
                description: |-
                  How many verified backups are kept. Older ones are deleted with their files. The backups of a former cluster
                  with the same name are neither counted nor deleted. Default: 7.
                format: int32
                maximum: 1000.0
                minimum: 1.0
                type: integer
              podTemplate:
                description: Labels, annotations and resources of the pods that write, read and delete the files.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional annotations of the pods.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: Additional labels of the pods and their jobs. The operator's own labels have precedence.
                    maxProperties: 32
                    type: object
                  resources:
                    description: 'CPU and memory of each container. Default: requests of 100m and 128Mi, and the limits of a member.'
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: A quantity, such as `0.5`, `500m` or `2Gi`.
                          maxItems: 0
                          maxProperties: 0
                          minItems: 1
                          minProperties: 1
                          minimum: 0
                          not:
                            enum:
                            - true
                            - false
                          pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                      requests:
                        additionalProperties:
                          description: A quantity, such as `0.5`, `500m` or `2Gi`.
                          maxItems: 0
                          maxProperties: 0
                          minItems: 1
                          minProperties: 1
                          minimum: 0
                          not:
                            enum:
                            - true
                            - false
                          pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                    type: object
                type: object
              restoreDrill:
                description: |-
                  Test regularly that the newest backup can still be restored. By default each backup is tested only once, right
                  after it was stored.
                nullable: true
                properties:
                  schedule:
                    description: When drills start, in the form of `spec.schedule`.
                    maxLength: 128
                    minLength: 6
                    pattern: ^(@hourly|@daily|@weekly|@monthly|\S+ \S+ \S+ \S+ \S+)$
                    type: string
                required:
                - schedule
                type: object
              schedule:
                description: |-
                  When backups start, in UTC. Either five fields of cron (minute, hour, day of month, month, day of week), or one
                  of `@hourly`, `@daily`, `@weekly` and `@monthly`.
                maxLength: 128
                minLength: 6
                pattern: ^(@hourly|@daily|@weekly|@monthly|\S+ \S+ \S+ \S+ \S+)$
                type: string
              suspend:
                default: false
                description: |-
                  Start no further backups and no restore drills, and stop the archiver. If backups become due while this field is `true`, one backup
                  starts when you set it to `false` again. Default: `false`.
                type: boolean
              suspended:
                description: 'Deprecated: use `suspend`. If one of the two is `true`, it applies.'
                type: boolean
            required:
            - cluster
            - destination
            - schedule
            type: object
            x-kubernetes-validations:
            - message: 'one key encrypts the backups and the archive: remove continuous.encryptionKeySecret'
              rule: '!has(self.destination.encryptionKeySecret) || !has(self.continuous) || !has(self.continuous.encryptionKeySecret) || self.destination.encryptionKeySecret.name == self.continuous.encryptionKeySecret.name'
          status:
            default:
              observedGeneration: -1
            description: State of a schedule.
            nullable: true
            properties:
              archive:
                description: The archive of `spec.continuous`.
                nullable: true
                properties:
                  damagedFiles:
                    description: The number of damaged or missing files that it has met then.
                    format: int64
                    nullable: true
                    type: integer
                  from:
                    description: The first time that can be restored in this timeline.
                    format: date-time
                    nullable: true
                    type: string
                  gapAt:
                    description: When the archiver last missed writes, because a store had compacted them.
                    format: date-time
                    nullable: true
                    type: string
                  holdsLastWrites:
                    description: Only the archiver has the last writes, because it can neither store them nor reach the cluster.
                    type: boolean
                  path:
                    default: ''
                    description: The folder of the archive, below the path or prefix of the destination.
                    type: string
                  reason:
                    default: ''
                    description: Why this timeline began.
                    type: string
                  revision:
                    default: 0
                    description: The last revision of the default store that can be restored.
                    format: int64
                    type: integer
                  timeline:
                    default: ''
                    description: The history that is being written. After a restore, a loss of writes or a change of the key, another one begins.
                    type: string
                  unrestorableStores:
                    description: The number of stores whose newest state cannot be restored.
                    format: int64
                    nullable: true
                    type: integer
                  until:
                    description: The last time that can be restored. The archive is ahead of this field by up to a minute.
                    format: date-time
                    nullable: true
                    type: string
                  verifiedAt:
                    description: When the archiver last read the newest state of all stores from the archive. It does so at its start and once a day.
                    format: date-time
                    nullable: true
                    type: string
                type: object
              backups:
                description: Names of the verified backups, newest first.
                items:
                  type: string
                type: array
              conditions:
                description: |-
                  `Ready`: true if the last backup that was due is verified. `Restorable`: the result of the last restore
                  drill. `Archiving`: true while every write reaches the archive.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
              formerBackups:
                description: Those of `backups` that are of a former cluster with the same name. They stay until you delete them.
                items:
                  type: string
                type: array
              lastAt:
                description: When the last backup started.
                format: date-time
                nullable: true
                type: string
              lastDrillAt:
                description: When the last restore drill finished.
                format: date-time
                nullable: true
                type: string
              lastSuccessAt:
                description: When the last verified backup finished.
                format: date-time
                nullable: true
                type: string
              message:
                description: What is wrong with the last backup or restore drill, and what to do.
                nullable: true
                type: string
              nextAt:
                description: When the next backup starts.
                format: date-time
                nullable: true
                type: string
              nextDrillAt:
                description: When the next restore drill starts.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MainstayBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: the name of this resource can have at most 63 characters
          optionalOldSelf: true
          rule: (self.metadata.name.size() <= 63) || oldSelf.hasValue() && true
    served: true
    storage: true
    subresources:
      status: {}
