# Written by `cargo xtask charts render` from charts/mainstay-operator.
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaybackups.mainstay.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/part-of: mainstay
spec:
  group: mainstay.dev
  names:
    categories:
    - mainstay
    kind: MainstayBackup
    plural: mainstaybackups
    shortNames:
    - mbk
    singular: mainstaybackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: CLUSTER
      type: string
    - jsonPath: .status.phase
      name: PHASE
      type: string
    - jsonPath: .status.revision
      name: REVISION
      type: integer
    - jsonPath: .status.bytes
      name: SIZE
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One snapshot of a MainstayCluster, taken once and verified by a restore into a scratch directory.
        properties:
          spec:
            description: One snapshot of a cluster, taken once and verified by a restore.
            properties:
              cluster:
                description: Name of the `MainstayCluster` in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
              destination:
                description: Where the snapshot is stored.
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
              podTemplate:
                description: Labels, annotations and resources of the pods that write, read and delete the file.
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
              whenDeleted:
                default: Retain
                description: 'What happens to the file when this resource is deleted. Default: `Retain`.'
                enum:
                - Retain
                - Delete
                type: string
            required:
            - cluster
            - destination
            type: object
            x-kubernetes-validations:
            - message: 'a backup is taken once: its spec cannot be changed'
              rule: '((has(self.cluster) ? has(oldSelf.cluster) && self.cluster == oldSelf.cluster : !has(oldSelf.cluster)) && (has(self.destination) ? has(oldSelf.destination) && (has(self.destination.azure) ? has(oldSelf.destination.azure) && self.destination.azure == oldSelf.destination.azure : !has(oldSelf.destination.azure)) && (has(self.destination.encryptionKeySecret) ? has(oldSelf.destination.encryptionKeySecret) && self.destination.encryptionKeySecret == oldSelf.destination.encryptionKeySecret : !has(oldSelf.destination.encryptionKeySecret)) && (has(self.destination.gcs) ? has(oldSelf.destination.gcs) && self.destination.gcs == oldSelf.destination.gcs : !has(oldSelf.destination.gcs)) && (has(self.destination.proxy) ? has(oldSelf.destination.proxy) && self.destination.proxy == oldSelf.destination.proxy : !has(oldSelf.destination.proxy)) && (has(self.destination.s3) ? has(oldSelf.destination.s3) && (has(self.destination.s3.addressingStyle) ? has(oldSelf.destination.s3.addressingStyle) && self.destination.s3.addressingStyle == oldSelf.destination.s3.addressingStyle : !has(oldSelf.destination.s3.addressingStyle)) && (has(self.destination.s3.bucket) ? has(oldSelf.destination.s3.bucket) && self.destination.s3.bucket == oldSelf.destination.s3.bucket : !has(oldSelf.destination.s3.bucket)) && (has(self.destination.s3.checksum) ? has(oldSelf.destination.s3.checksum) && self.destination.s3.checksum == oldSelf.destination.s3.checksum : !has(oldSelf.destination.s3.checksum)) && (has(self.destination.s3.endpoint) ? has(oldSelf.destination.s3.endpoint) && self.destination.s3.endpoint == oldSelf.destination.s3.endpoint : !has(oldSelf.destination.s3.endpoint)) && (has(self.destination.s3.prefix) ? has(oldSelf.destination.s3.prefix) && self.destination.s3.prefix == oldSelf.destination.s3.prefix : !has(oldSelf.destination.s3.prefix)) && (has(self.destination.s3.region) ? has(oldSelf.destination.s3.region) && self.destination.s3.region == oldSelf.destination.s3.region : !has(oldSelf.destination.s3.region)) : !has(oldSelf.destination.s3)) && (has(self.destination.serviceAccountName) ? has(oldSelf.destination.serviceAccountName) && self.destination.serviceAccountName == oldSelf.destination.serviceAccountName : !has(oldSelf.destination.serviceAccountName)) && (has(self.destination.volume) ? has(oldSelf.destination.volume) && self.destination.volume == oldSelf.destination.volume : !has(oldSelf.destination.volume)) : !has(oldSelf.destination)) && (has(self.podTemplate) ? has(oldSelf.podTemplate) && self.podTemplate == oldSelf.podTemplate : !has(oldSelf.podTemplate)) && (has(self.whenDeleted) ? has(oldSelf.whenDeleted) && self.whenDeleted == oldSelf.whenDeleted : !has(oldSelf.whenDeleted)))'
          status:
            default:
              observedGeneration: -1
            description: State of a backup.
            nullable: true
            properties:
              bytes:
                description: Size of the unencrypted file in bytes.
                format: int64
                nullable: true
                type: integer
              conditions:
                description: '`Complete`: true once the file is stored and verified.'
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
              encryptionKeySecret:
                description: 'If the destination names no key: that of a schedule of the cluster with the same volume or bucket.'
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
              finishedAt:
                description: When the backup was verified, or failed.
                format: date-time
                nullable: true
                type: string
              keys:
                description: Number of keys that a restore of the file has found in the default store.
                format: int64
                nullable: true
                type: integer
              message:
                description: What the backup waits for or why it failed, and what to do.
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              path:
                description: Name of the file in the folder of the volume, or below the prefix of the bucket.
                nullable: true
                type: string
              phase:
                description: Progress of a backup.
                enum:
                - Pending
                - Running
                - Complete
                - Failed
                - Verifying
                nullable: true
                type: string
              restoredBytes:
                description: Size in bytes of the data directory that a restore of the file has created.
                format: int64
                nullable: true
                type: integer
              revision:
                description: Revision of the cluster's default store that the snapshot contains.
                format: int64
                nullable: true
                type: integer
              searchedAt:
                description: When the operator looked in the destination for the file of an earlier backup with this name.
                format: date-time
                nullable: true
                type: string
              sha256:
                description: SHA-256 of the unencrypted file, hexadecimal.
                nullable: true
                type: string
              source:
                description: The cluster of which the snapshot was taken. Missing if the operator has found the file in the destination.
                nullable: true
                properties:
                  clusterID:
                    description: ID of the cluster, hexadecimal. A cluster that is created again, or restored, has another ID.
                    nullable: true
                    type: string
                  quotaBytes:
                    description: The quota of the cluster, in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  replicas:
                    description: '`replicas` of the cluster.'
                    format: int32
                    nullable: true
                    type: integer
                  storageSize:
                    description: '`storage.size` of the cluster.'
                    nullable: true
                    type: string
                  version:
                    description: Version that the members ran.
                    nullable: true
                    type: string
                type: object
              startedAt:
                description: When the backup started.
                format: date-time
                nullable: true
                type: string
              stores:
                description: Number of other stores that the restore has found.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MainstayBackup
        type: object
        x-kubernetes-validations:
        - message: the name of this resource can have at most 128 characters
          optionalOldSelf: true
          rule: (self.metadata.name.size() <= 128) || oldSelf.hasValue() && true
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaybackupschedules.mainstay.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/part-of: mainstay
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
                maximum: 1000
                minimum: 1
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
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstayclusters.mainstay.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/part-of: mainstay
spec:
  group: mainstay.dev
  names:
    categories:
    - mainstay
    kind: MainstayCluster
    plural: mainstayclusters
    shortNames:
    - msc
    singular: mainstaycluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.ready
      name: READY
      type: string
    - jsonPath: .status.replicas
      name: MEMBERS
      type: integer
    - jsonPath: .status.version
      name: VERSION
      type: string
    - jsonPath: .status.leader
      name: LEADER
      type: string
    - jsonPath: .status.phase
      name: STATUS
      type: string
    - jsonPath: .status.dbSize
      name: DB SIZE
      priority: 1
      type: string
    - jsonPath: .status.certificatesUntil
      name: CERTIFICATES UNTIL
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A Mainstay cluster: an etcd-compatible, replicated key-value store.'
        properties:
          spec:
            description: The desired state of a cluster.
            properties:
              auth:
                description: |-
                  Authentication with users and roles. Without it, every client with a certificate of the cluster may read and
                  write all keys.
                nullable: true
                properties:
                  enabled:
                    default: true
                    description: |-
                      Whether authentication is enabled. With `false`, users and roles stay in the cluster but have no effect.
                      Default: `true`.
                    type: boolean
                  rootSecret:
                    description: |-
                      Secret with the password of the user `root`. If you change the value in the Secret, the operator
                      changes the password. A plain name instead of the object is deprecated.
                    maxItems: 0
                    maxLength: 253
                    maxProperties: 2
                    maximum: 0
                    minItems: 1
                    minLength: 1
                    minimum: 1
                    not:
                      enum:
                      - true
                      - false
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    properties:
                      key:
                        default: password
                        description: |-
                          Key in the Secret. Default: `password`. The value must be UTF-8 text and not empty. Trailing newlines are
                          ignored.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                    required:
                    - name
                    x-kubernetes-preserve-unknown-fields: true
                required:
                - rootSecret
                type: object
              bootstrap:
                description: The initial data of a new cluster. By default it is empty.
                nullable: true
                properties:
                  adoptVolumes:
                    default: false
                    description: |-
                      Continue with the volumes of a deleted cluster that had the same name and namespace. All keys, users and
                      revisions are kept. If there are no such volumes, this field has no effect, so you can leave it set. If there are
                      such volumes, the cluster uses them instead of `restoreFrom`. Default: `false`.
                    type: boolean
                  restoreFrom:
                    description: |-
                      Start with the content of a backup. This field never replaces existing data by itself, so you can leave it set or remove
                      it when the cluster has formed. To replace existing data, use `kubectl mainstay restore --replace-data`.
                    nullable: true
                    properties:
                      archive:
                        description: A second or a revision of a continuous backup. With this field, `from` is the folder of the archive.
                        nullable: true
                        properties:
                          acceptOlderStores:
                            description: |-
                              Restore a store that lacks the target at its last complete state, or leave it out if it has none. The cluster's
                              event `RestoreDiffers` names them.
                            type: boolean
                          acceptOlderUsers:
                            description: Restore even if the archive does not know the users and roles at the target. A deleted user may then be back.
                            type: boolean
                          encryptionKeySecret:
                            description: 'The key of an encrypted archive. Default: that of the schedule.'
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
                          revision:
                            description: The state after this revision.
                            format: int64
                            minimum: 1
                            nullable: true
                            type: integer
                          schedule:
                            description: |-
                              Name of the `MainstayBackupSchedule` in the same namespace that has written the archive. If it no longer
                              exists, name the folder of the archive in `restoreFrom.from` instead.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                          time:
                            description: 'The state at this time, with a zone: `2026-03-01T14:30:00Z`.'
                            format: date-time
                            maxLength: 40
                            nullable: true
                            type: string
                          timeline:
                            description: The timeline, if several have the target. The error of the restore lists them.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            pattern: ^[-0-9A-Za-z]+$
                            type: string
                          withoutStores:
                            description: 'Stores to leave out, by their names in the cluster: `<namespace>.<name>`.'
                            items:
                              maxLength: 128
                              minLength: 1
                              pattern: ^[-.0-9a-z]+$
                              type: string
                            maxItems: 2000
                            type: array
                        type: object
                        x-kubernetes-validations:
                        - message: set either time or revision
                          rule: '!has(self.time) || !has(self.revision)'
                      backup:
                        description: Name of a `MainstayBackup` in the same namespace.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                      from:
                        description: Location of a snapshot file. Files of `etcdctl snapshot save` work too.
                        nullable: true
                        properties:
                          at:
                            description: Volume or bucket that contains the file.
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
                          path:
                            description: Path of the file in the volume, or its name in the bucket.
                            maxLength: 512
                            minLength: 1
                            type: string
                        required:
                        - at
                        - path
                        type: object
                      standby:
                        description: |-
                          Start a new cluster as a standby for a live migration: it keeps the revisions of the backup, and refuses clients until
                          `kubectl mainstay migrate switch` opens it. A later change of this field neither opens nor closes the cluster.
                          The backup of a standby always gives a standby. Default: `false`.
                        type: boolean
                    type: object
                    x-kubernetes-validations:
                    - message: set exactly one of restoreFrom.backup and restoreFrom.from, or restoreFrom.archive.schedule
                      rule: '[has(self.backup), has(self.from), has(self.archive) && has(self.archive.schedule)].exists_one(given, given)'
                    - message: 'a backup has no archive: name a schedule, or the folder of the archive in restoreFrom.from'
                      rule: '!has(self.backup) || !has(self.archive)'
                    - message: 'a standby needs the revisions of its source, but a restore from an archive raises them: use a backup'
                      rule: '!has(self.standby) || !self.standby || !has(self.archive)'
                type: object
              commonLabels:
                additionalProperties:
                  maxLength: 63
                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                  type: string
                description: |-
                  Additional labels for the StatefulSet, Services, Secrets, ConfigMap, Certificates and PodDisruptionBudget. A change restarts
                  no member. If you remove a label here, it stays on existing Secrets. For pods and claims, see `podTemplate` and `storage`.
                maxProperties: 32
                type: object
                x-kubernetes-validations:
                - message: labels under mainstay.dev/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator
                  rule: self.all(k, !k.startsWith('mainstay.dev/')) && !['name', 'instance', 'managed-by'].exists(k, 'app.kubernetes.io/' + k in self)
              compaction:
                description: Automatic compaction of old revisions. By default only clients compact.
                nullable: true
                properties:
                  mode:
                    description: Whether `retention` is a time or a number of revisions.
                    enum:
                    - Periodic
                    - Revision
                    type: string
                  retention:
                    description: |-
                      How much history is kept: a time such as `30m` or `1h` in mode `Periodic`, a number of revisions in mode
                      `Revision`.
                    maxLength: 16
                    minLength: 1
                    type: string
                required:
                - mode
                - retention
                type: object
                x-kubernetes-validations:
                - message: compaction.retention is a number of revisions in mode Revision, and a time such as 30m in mode Periodic
                  rule: 'self.mode == ''Revision'' ? self.retention.matches(''^[1-9][0-9]*$'') : self.retention.matches(''^[1-9][0-9]*(s|m|h)$'')'
              deletionProtection:
                default: false
                description: |-
                  Prevent the deletion of the cluster, its namespace, its volumes and the volumes of its backups while this is `true`. If the
                  admission policies of the Helm chart are not installed, a foreground deletion still stops the cluster's pods for a short time. Default: `false`.
                type: boolean
              disruptionBudget:
                default:
                  enabled: true
                description: The PodDisruptionBudget of the members.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Whether to create a PodDisruptionBudget. It keeps a quorum running while nodes are drained. Without it, a drain
                      can stop the cluster. Default: `true`.
                    type: boolean
                type: object
              hibernated:
                default: false
                description: 'Stop all pods and keep the volumes. Set this to `false` to start the same cluster again. Default: `false`.'
                type: boolean
              image:
                default:
                  pullPolicy: IfNotPresent
                description: Image of the server.
                properties:
                  digest:
                    description: Digest of the image, such as `sha256:...`. It replaces the tag from `version`.
                    maxLength: 71
                    nullable: true
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  pullPolicy:
                    default: IfNotPresent
                    description: 'When the image is pulled. Default: `IfNotPresent`.'
                    enum:
                    - IfNotPresent
                    - Always
                    - Never
                    type: string
                  pullSecrets:
                    description: Secrets with credentials for the registry.
                    items:
                      description: A Secret of the same namespace with credentials for the registry.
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
                    maxItems: 8
                    type: array
                  repository:
                    description: 'Repository of the image, without a tag. Default: the repository that the operator is configured with.'
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9][a-z0-9._/:-]*$
                    type: string
                type: object
              maintenanceWindow:
                description: 'When the operator may restart healthy members. Default: at any time.'
                nullable: true
                properties:
                  durationMinutes:
                    default: 120
                    description: 'How long the window stays open, in minutes: 10 to 10080 (one week). Default: 120.'
                    format: int32
                    maximum: 10080
                    minimum: 10
                    type: integer
                  schedule:
                    description: |-
                      When the window opens, in UTC, as five fields of cron: minute, hour, day of month, month, day of week. For
                      example, `0 2 * * 6` is each Saturday at 02:00.
                    maxLength: 128
                    minLength: 9
                    pattern: ^\S+ \S+ \S+ \S+ \S+$
                    type: string
                required:
                - schedule
                type: object
              paused:
                default: false
                description: 'Stop the operator from changing anything. It still updates the status. Default: `false`.'
                type: boolean
              podTemplate:
                default: {}
                description: Additional settings for the pods of the members.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 262144
                      type: string
                    description: Additional annotations. The prefix `mainstay.dev/` is reserved.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: annotations under mainstay.dev/ are reserved for the operator
                      rule: self.all(k, !k.startsWith('mainstay.dev/'))
                  automountServiceAccountToken:
                    description: 'Whether to mount a token of the service account. Default: `false`.'
                    nullable: true
                    type: boolean
                  containerSecurityContext:
                    description: Security context of the containers. Fields that you set replace the operator's values.
                    nullable: true
                    properties:
                      allowPrivilegeEscalation:
                        description: 'AllowPrivilegeEscalation controls whether a process can gain more privileges than its parent process. This bool directly controls if the no_new_privs flag will be set on the container process. AllowPrivilegeEscalation is true always when the container is: 1) run as Privileged 2) has CAP_SYS_ADMIN Note that this field cannot be set when spec.os.name is windows.'
                        type: boolean
                      appArmorProfile:
                        description: appArmorProfile is the AppArmor options to use by this container. If set, this profile overrides the pod's appArmorProfile. Note that this field cannot be set when spec.os.name is windows.
                        properties:
                          localhostProfile:
                            description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                            type: string
                          type:
                            description: |-
                              type indicates which kind of AppArmor profile will be applied. Valid options are:
                                Localhost - a profile pre-loaded on the node.
                                RuntimeDefault - the container runtime's default profile.
                                Unconfined - no AppArmor enforcement.
                            type: string
                        required:
                        - type
                        type: object
                      capabilities:
                        description: The capabilities to add/drop when running containers. Defaults to the default set of capabilities granted by the container runtime. Note that this field cannot be set when spec.os.name is windows.
                        properties:
                          add:
                            description: Added capabilities
                            items:
                              type: string
                            type: array
                          drop:
                            description: Removed capabilities
                            items:
                              type: string
                            type: array
                        type: object
                      privileged:
                        description: Run container in privileged mode. Processes in privileged containers are essentially equivalent to root on the host. Defaults to false. Note that this field cannot be set when spec.os.name is windows.
                        type: boolean
                      procMount:
                        description: procMount denotes the type of proc mount to use for the containers. The default value is Default which uses the container runtime defaults for readonly paths and masked paths. This requires the ProcMountType feature flag to be enabled. Note that this field cannot be set when spec.os.name is windows.
                        type: string
                      readOnlyRootFilesystem:
                        description: Whether this container has a read-only root filesystem. Default is false. Note that this field cannot be set when spec.os.name is windows.
                        type: boolean
                      runAsGroup:
                        description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                        format: int64
                        type: integer
                      runAsNonRoot:
                        description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                        type: boolean
                      runAsUser:
                        description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                        format: int64
                        type: integer
                      seLinuxOptions:
                        description: The SELinux context to be applied to the container. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                        properties:
                          level:
                            description: Level is SELinux level label that applies to the container.
                            type: string
                          role:
                            description: Role is a SELinux role label that applies to the container.
                            type: string
                          type:
                            description: Type is a SELinux type label that applies to the container.
                            type: string
                          user:
                            description: User is a SELinux user label that applies to the container.
                            type: string
                        type: object
                      seccompProfile:
                        description: The seccomp options to use by this container. If seccomp options are provided at both the pod & container level, the container options override the pod options. Note that this field cannot be set when spec.os.name is windows.
                        properties:
                          localhostProfile:
                            description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                            type: string
                          type:
                            description: |-
                              type indicates which kind of seccomp profile will be applied. Valid options are:

                              Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                            type: string
                        required:
                        - type
                        type: object
                      windowsOptions:
                        description: The Windows specific settings applied to all containers. If unspecified, the options from the PodSecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                        properties:
                          gmsaCredentialSpec:
                            description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                            type: string
                          gmsaCredentialSpecName:
                            description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                            type: string
                          hostProcess:
                            description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                            type: boolean
                          runAsUserName:
                            description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                            type: string
                        type: object
                    type: object
                  env:
                    description: Additional environment variables of the server. `POD_NAME`, `ETCD_*` and `MAINSTAY_*` are reserved.
                    items:
                      description: EnvVar represents an environment variable present in a Container.
                      properties:
                        name:
                          description: Name of the environment variable. May consist of any printable ASCII characters except '='.
                          type: string
                        value:
                          description: 'Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to "".'
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value. Cannot be used if value is not empty.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: 'Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels[''<KEY>'']`, `metadata.annotations[''<KEY>'']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs.'
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to be enabled.
                              properties:
                                key:
                                  description: The key within the env file. An invalid key will prevent the pod from starting. The keys defined within a source may consist of any printable ASCII characters except '='. During Alpha stage of the EnvFiles feature gate, the key size is limited to 128 characters.
                                  type: string
                                optional:
                                  description: |-
                                    Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                    If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                  type: boolean
                                path:
                                  description: The path within the volume from which to select the file. Must be relative and may not contain the '..' path or start with '..'.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: 'Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported.'
                              properties:
                                containerName:
                                  description: 'Container name: required for volumes, optional for env vars'
                                  type: string
                                divisor:
                                  description: Specifies the output format of the exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: 'Required: resource to select'
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.  Must be a valid secret key.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: 'env must not set POD_NAME, ETCD_* or MAINSTAY_*: the operator configures the server. Use server.extraArgs for the server''s flags'
                      rule: self.all(v, v.name != 'POD_NAME' && !v.name.startsWith('ETCD_') && !v.name.startsWith('MAINSTAY_'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: Additional labels. The operator's own labels are reserved.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: labels under mainstay.dev/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator
                      rule: self.all(k, !k.startsWith('mainstay.dev/')) && !['name', 'instance', 'managed-by'].exists(k, 'app.kubernetes.io/' + k in self)
                  runtimeClassName:
                    description: Runtime class of the pods.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  securityContext:
                    description: |-
                      Security context of the pods. Fields that you set replace the operator's values, which meet the Pod Security
                      Standard `restricted`.
                    nullable: true
                    properties:
                      appArmorProfile:
                        description: appArmorProfile is the AppArmor options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                        properties:
                          localhostProfile:
                            description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                            type: string
                          type:
                            description: |-
                              type indicates which kind of AppArmor profile will be applied. Valid options are:
                                Localhost - a profile pre-loaded on the node.
                                RuntimeDefault - the container runtime's default profile.
                                Unconfined - no AppArmor enforcement.
                            type: string
                        required:
                        - type
                        type: object
                      fsGroup:
                        description: |-
                          A special supplemental group that applies to all containers in a pod. Some volume types allow the Kubelet to change the ownership of that volume to be owned by the pod:

                          1. The owning GID will be the FSGroup 2. The setgid bit is set (new files created in the volume will be owned by FSGroup) 3. The permission bits are OR'd with rw-rw----

                          If unset, the Kubelet will not modify the ownership and permissions of any volume. Note that this field cannot be set when spec.os.name is windows.
                        format: int64
                        type: integer
                      fsGroupChangePolicy:
                        description: 'fsGroupChangePolicy defines behavior of changing ownership and permission of the volume before being exposed inside Pod. This field will only apply to volume types which support fsGroup based ownership(and permissions). It will have no effect on ephemeral volume types such as: secret, configmaps and emptydir. Valid values are "OnRootMismatch" and "Always". If not specified, "Always" is used. Note that this field cannot be set when spec.os.name is windows.'
                        type: string
                      runAsGroup:
                        description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                        format: int64
                        type: integer
                      runAsNonRoot:
                        description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                        type: boolean
                      runAsUser:
                        description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                        format: int64
                        type: integer
                      seLinuxChangePolicy:
                        description: |-
                          seLinuxChangePolicy defines how the container's SELinux label is applied to all volumes used by the Pod. It has no effect on nodes that do not support SELinux or to volumes does not support SELinux. Valid values are "MountOption" and "Recursive".

                          "Recursive" means relabeling of all files on all Pod volumes by the container runtime. This may be slow for large volumes, but allows mixing privileged and unprivileged Pods sharing the same volume on the same node.

                          "MountOption" mounts all eligible Pod volumes with `-o context` mount option. This requires all Pods that share the same volume to use the same SELinux label. It is not possible to share the same volume among privileged and unprivileged Pods. Eligible volumes are in-tree FibreChannel and iSCSI volumes, and all CSI volumes whose CSI driver announces SELinux support by setting spec.seLinuxMount: true in their CSIDriver instance. Other volumes are always re-labelled recursively. "MountOption" value is allowed only when SELinuxMount feature gate is enabled.

                          If not specified and SELinuxMount feature gate is enabled, "MountOption" is used. If not specified and SELinuxMount feature gate is disabled, "MountOption" is used for ReadWriteOncePod volumes and "Recursive" for all other volumes.

                          This field affects only Pods that have SELinux label set, either in PodSecurityContext or in SecurityContext of all containers.

                          All Pods that use the same volume should use the same seLinuxChangePolicy, otherwise some pods can get stuck in ContainerCreating state. Note that this field cannot be set when spec.os.name is windows.
                        type: string
                      seLinuxOptions:
                        description: The SELinux context to be applied to all containers. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                        properties:
                          level:
                            description: Level is SELinux level label that applies to the container.
                            type: string
                          role:
                            description: Role is a SELinux role label that applies to the container.
                            type: string
                          type:
                            description: Type is a SELinux type label that applies to the container.
                            type: string
                          user:
                            description: User is a SELinux user label that applies to the container.
                            type: string
                        type: object
                      seccompProfile:
                        description: The seccomp options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                        properties:
                          localhostProfile:
                            description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                            type: string
                          type:
                            description: |-
                              type indicates which kind of seccomp profile will be applied. Valid options are:

                              Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                            type: string
                        required:
                        - type
                        type: object
                      supplementalGroups:
                        description: A list of groups applied to the first process run in each container, in addition to the container's primary GID and fsGroup (if specified).  If the SupplementalGroupsPolicy feature is enabled, the supplementalGroupsPolicy field determines whether these are in addition to or instead of any group memberships defined in the container image. If unspecified, no additional groups are added, though group memberships defined in the container image may still be used, depending on the supplementalGroupsPolicy field. Note that this field cannot be set when spec.os.name is windows.
                        items:
                          format: int64
                          type: integer
                        type: array
                      supplementalGroupsPolicy:
                        description: Defines how supplemental groups of the first container processes are calculated. Valid values are "Merge" and "Strict". If not specified, "Merge" is used. (Alpha) Using the field requires the SupplementalGroupsPolicy feature gate to be enabled and the container runtime must implement support for this feature. Note that this field cannot be set when spec.os.name is windows.
                        type: string
                      sysctls:
                        description: Sysctls hold a list of namespaced sysctls used for the pod. Pods with unsupported sysctls (by the container runtime) might fail to launch. Note that this field cannot be set when spec.os.name is windows.
                        items:
                          description: Sysctl defines a kernel parameter to be set
                          properties:
                            name:
                              description: Name of a property to set
                              type: string
                            value:
                              description: Value of a property to set
                              type: string
                          required:
                          - name
                          - value
                          type: object
                        type: array
                      windowsOptions:
                        description: The Windows specific settings applied to all containers. If unspecified, the options within a container's SecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                        properties:
                          gmsaCredentialSpec:
                            description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                            type: string
                          gmsaCredentialSpecName:
                            description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                            type: string
                          hostProcess:
                            description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                            type: boolean
                          runAsUserName:
                            description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                            type: string
                        type: object
                    type: object
                  serviceAccountName:
                    description: |-
                      Service account of the pods, in the same namespace. Default: `default`. Members need no permissions in
                      Kubernetes.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                type: object
              quota:
                description: |-
                  Maximum size of the database, such as `4Gi`. Beyond it the cluster rejects writes. Default: 2Gi, but at most half
                  of `storage.maxSize`, or half of `storage.size` if `maxSize` is not set. The quota counts the data before
                  compression, so it may exceed the volumes. If the volumes fill up first, the cluster rejects writes too.
                maxLength: 20
                nullable: true
                pattern: ^[1-9][0-9]*(Ki|Mi|Gi|Ti|k|M|G|T)?$
                type: string
                x-kubernetes-validations:
                - message: 'must be at least 64Ki. A number without a unit means bytes: write 10Gi for ten gibibytes'
                  rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''64Ki'')) >= 0'
              recovery:
                default:
                  failedMember: Automatic
                  quorumLoss: Manual
                  replaceAfterSeconds: 600
                description: What the operator repairs automatically when members fail.
                properties:
                  failedMember:
                    default: Automatic
                    description: |-
                      What to do when a member has failed for the time in `replaceAfterSeconds`. `Automatic` replaces the member and its volume,
                      if the other members have a quorum. A member whose volume is lost is replaced immediately. Default: `Automatic`.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  noSpace:
                    description: |-
                      What to do when the quota is exceeded. `Automatic` erases the whole history if that frees enough space, at most every 10
                      minutes. Default: `Automatic` with `spec.compaction`, otherwise `Manual`.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  quorumLoss:
                    default: Manual
                    description: |-
                      What to do when a majority of the volumes is lost. `Manual` waits for the annotation
                      `mainstay.dev/recover-quorum`. `Automatic` forms a new cluster from the most advanced survivor. A write is lost
                      if only the lost members had it. Default: `Manual`.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  replaceAfterSeconds:
                    default: 600
                    description: |-
                      How long a member must have failed before it is replaced, in seconds: 60 to 86400. Default: 600. A member has
                      failed if it keeps crashing, if its node does not answer, or if no node can mount its volume.
                    format: int32
                    maximum: 86400
                    minimum: 60
                    type: integer
                type: object
              replicas:
                default: 3
                description: |-
                  Number of voting members, 1 to 9. Default: 3. A cluster of 3 tolerates the loss of 1 member, a cluster of 5 the
                  loss of 2. An even number tolerates no more losses than the odd number below it.
                format: int32
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: replicas must be between 1 and 9; to stop a cluster and keep its data, set hibernated
                  rule: self >= 1 && self <= 9
              resources:
                description: 'CPU and memory of each member. Default: requests of 100m and 128Mi, and no limits. With `{}`, the pods request nothing.'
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
              scheduling:
                default: {}
                description: Nodes on which the pods may run.
                properties:
                  affinity:
                    description: Affinity of the pods. By default members prefer different nodes.
                    nullable: true
                    properties:
                      nodeAffinity:
                        description: Describes node affinity scheduling rules for the pod.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred.
                            items:
                              description: An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                              properties:
                                preference:
                                  description: A node selector term, associated with the corresponding weight.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                                  format: int32
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                            properties:
                              nodeSelectorTerms:
                                description: Required. A list of node selector terms. The terms are ORed.
                                items:
                                  description: A null or empty node selector term matches no objects. The requirements of them are ANDed. The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling anti-affinity expressions, etc.), compute a sum by iterating through the elements of this field and subtracting "weight" from the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the anti-affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: Labels that a node must have.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: Priority class of the pods.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  tolerations:
                    description: Taints that the pods tolerate.
                    items:
                      description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  topologySpreadConstraints:
                    description: Topology spread constraints of the pods. By default the pods spread over zones if possible.
                    items:
                      description: TopologySpreadConstraint specifies how to spread matching pods among the given topology.
                      properties:
                        labelSelector:
                          description: LabelSelector is used to find matching pods. Pods that match this label selector are counted to determine the number of pods in their corresponding topology domain.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        matchLabelKeys:
                          description: |-
                            MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated. The keys are used to lookup values from the incoming pod labels, those key-value labels are ANDed with labelSelector to select the group of existing pods over which spreading will be calculated for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector. MatchLabelKeys cannot be set when LabelSelector isn't set. Keys that don't exist in the incoming pod labels will be ignored. A null or empty list means only match against labelSelector.

                            This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                          items:
                            type: string
                          type: array
                        maxSkew:
                          description: 'MaxSkew describes the degree to which pods may be unevenly distributed. When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference between the number of matching pods in the target topology and the global minimum. The global minimum is the minimum number of matching pods in an eligible domain or zero if the number of eligible domains is less than MinDomains. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 2/2/1: In this case, the global minimum is 1. | zone1 | zone2 | zone3 | |  P P  |  P P  |   P   | - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2; scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2) violate MaxSkew(1). - if MaxSkew is 2, incoming pod can be scheduled onto any zone. When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence to topologies that satisfy it. It''s a required field. Default value is 1 and 0 is not allowed.'
                          format: int32
                          type: integer
                        minDomains:
                          description: |-
                            MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                            For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                          format: int32
                          type: integer
                        nodeAffinityPolicy:
                          description: |-
                            NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew. Options are: - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations. - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                            If this value is nil, the behavior is equivalent to the Honor policy.
                          type: string
                        nodeTaintsPolicy:
                          description: |-
                            NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew. Options are: - Honor: nodes without taints, along with tainted nodes for which the incoming pod has a toleration, are included. - Ignore: node taints are ignored. All nodes are included.

                            If this value is nil, the behavior is equivalent to the Ignore policy.
                          type: string
                        topologyKey:
                          description: TopologyKey is the key of node labels. Nodes that have a label with this key and identical values are considered to be in the same topology. We consider each <key, value> as a "bucket", and try to put balanced number of pods into each bucket. We define a domain as a particular instance of a topology. Also, we define an eligible domain as a domain whose nodes meet the requirements of nodeAffinityPolicy and nodeTaintsPolicy. e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology. And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology. It's a required field.
                          type: string
                        whenUnsatisfiable:
                          description: |-
                            WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the spread constraint. - DoNotSchedule (default) tells the scheduler not to schedule it. - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                              but giving higher precedence to topologies that would help reduce the
                              skew.
                            A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won't make it *more* imbalanced. It's a required field.
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    maxItems: 8
                    type: array
                type: object
              server:
                default: {}
                description: Settings of the server process.
                properties:
                  electionMillis:
                    description: 'Election timeout in milliseconds: 50 to 50000, and at least five times `heartbeatMillis`. Default: 1000.'
                    format: int32
                    maximum: 50000
                    minimum: 50
                    nullable: true
                    type: integer
                  extraArgs:
                    description: |-
                      Additional flags of the server, each as `--flag=value`. Flags that the operator sets itself are rejected. Other
                      flags are not tested with the operator.
                    items:
                      maxLength: 256
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: extraArgs must have the form --flag=value
                      rule: self.all(a, a.matches('^--[a-z][a-z0-9-]*(=.*)?$'))
                    - message: 'extraArgs must not contain a flag that the operator sets: identity, URLs, TLS, data directory, quota, compaction, logging, and flags that have their own field in spec.server'
                      rule: self.all(a, !['--name', '--data-dir', '--wal-dir', '--config-file', '--membership-intent-file', '--initial-cluster', '--initial-advertise-', '--force-new-cluster', '--listen-', '--advertise-', '--discovery', '--cert-file', '--key-file', '--trusted-ca-file', '--client-cert-', '--client-crl-', '--client-key-', '--peer-', '--auto-tls', '--quota-backend-bytes', '--auto-compaction-', '--heartbeat-interval', '--election-timeout', '--max-request-bytes', '--max-txn-ops', '--log-'].exists(p, a.startsWith(p)))
                  heartbeatMillis:
                    description: |-
                      Interval of the leader's heartbeats, in milliseconds: 10 to 10000. Default: 100. With more than 200, you must also
                      set `electionMillis`.
                    format: int32
                    maximum: 10000
                    minimum: 10
                    nullable: true
                    type: integer
                  logLevel:
                    description: Log level of the server.
                    enum:
                    - debug
                    - info
                    - warn
                    - error
                    nullable: true
                    type: string
                  maxRequestBytes:
                    description: 'Maximum size of a request, in bytes: 1024 to 104857600. Members lower values above 63 MiB. Default: 1572864 (1.5 MiB).'
                    format: int32
                    maximum: 104857600
                    minimum: 1024
                    nullable: true
                    type: integer
                  maxTxnOps:
                    description: 'Maximum number of operations in a transaction: 1 to 65536. Default: 128.'
                    format: int32
                    maximum: 65536
                    minimum: 1
                    nullable: true
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: server.electionMillis must be at least five times server.heartbeatMillis. Their defaults are 1000 and 100
                  rule: '(has(self.electionMillis) ? self.electionMillis : 1000) >= 5 * (has(self.heartbeatMillis) ? self.heartbeatMillis : 100)'
              services:
                default:
                  client:
                    type: ClusterIP
                  leader:
                    type: ClusterIP
                description: The Services through which clients connect.
                properties:
                  client:
                    default:
                      type: ClusterIP
                    description: The Service `<cluster>-client`. It selects all ready members.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 262144
                          type: string
                        description: Annotations of the Service, for example for a load balancer.
                        maxProperties: 32
                        type: object
                      ipFamilyPolicy:
                        description: The IP families of a Service.
                        enum:
                        - SingleStack
                        - PreferDualStack
                        nullable: true
                        type: string
                      loadBalancerClass:
                        description: 'Class of the load balancer, such as `service.k8s.aws/nlb`. Default: the class of the cloud provider.'
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      loadBalancerSourceRanges:
                        description: 'Client addresses that the load balancer accepts, as CIDR blocks such as `192.0.2.0/24`. Default: all.'
                        items:
                          maxLength: 43
                          pattern: ^[0-9a-fA-F:.]+/[0-9]{1,3}$
                          type: string
                        maxItems: 64
                        type: array
                      type:
                        default: ClusterIP
                        description: 'Type of the Service. Default: `ClusterIP`.'
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: loadBalancerClass and loadBalancerSourceRanges need type LoadBalancer
                      rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)
                    - message: Kubernetes cannot change the class of a load balancer. First set `type` to ClusterIP, which releases the address of the load balancer. Then set `type` to LoadBalancer with the new class
                      rule: 'self.type != ''LoadBalancer'' || oldSelf.type != ''LoadBalancer'' || (has(self.loadBalancerClass) ? self.loadBalancerClass : '''') == (has(oldSelf.loadBalancerClass) ? oldSelf.loadBalancerClass : '''')'
                  leader:
                    default:
                      type: ClusterIP
                    description: |-
                      The Service `<cluster>-leader`. It selects the leader. All members accept writes, but a write to a member that is not
                      the leader needs one more network hop.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 262144
                          type: string
                        description: Annotations of the Service, for example for a load balancer.
                        maxProperties: 32
                        type: object
                      ipFamilyPolicy:
                        description: The IP families of a Service.
                        enum:
                        - SingleStack
                        - PreferDualStack
                        nullable: true
                        type: string
                      loadBalancerClass:
                        description: 'Class of the load balancer, such as `service.k8s.aws/nlb`. Default: the class of the cloud provider.'
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      loadBalancerSourceRanges:
                        description: 'Client addresses that the load balancer accepts, as CIDR blocks such as `192.0.2.0/24`. Default: all.'
                        items:
                          maxLength: 43
                          pattern: ^[0-9a-fA-F:.]+/[0-9]{1,3}$
                          type: string
                        maxItems: 64
                        type: array
                      type:
                        default: ClusterIP
                        description: 'Type of the Service. Default: `ClusterIP`.'
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: loadBalancerClass and loadBalancerSourceRanges need type LoadBalancer
                      rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)
                    - message: Kubernetes cannot change the class of a load balancer. First set `type` to ClusterIP, which releases the address of the load balancer. Then set `type` to LoadBalancer with the new class
                      rule: 'self.type != ''LoadBalancer'' || oldSelf.type != ''LoadBalancer'' || (has(self.loadBalancerClass) ? self.loadBalancerClass : '''') == (has(oldSelf.loadBalancerClass) ? oldSelf.loadBalancerClass : '''')'
                type: object
              storage:
                default:
                  size: 8Gi
                  whenDeleted: Retain
                  whenScaled: Delete
                description: The volume of each member.
                properties:
                  class:
                    description: 'Deprecated: use `storageClassName`.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      type: string
                    description: |-
                      Additional labels for the PersistentVolumeClaims. If you remove one here, it stays on existing claims. The operator's
                      own labels are reserved.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: labels under mainstay.dev/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator
                      rule: self.all(k, !k.startsWith('mainstay.dev/')) && !['name', 'instance', 'managed-by'].exists(k, 'app.kubernetes.io/' + k in self)
                  maxSize:
                    description: |-
                      Let the volumes grow automatically up to this size. When one of them has less than 20% of its space left, or a
                      member has run out of space, all of them double their size. By default they do not grow automatically.
                    maxLength: 20
                    nullable: true
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|Ti|k|M|G|T)?$
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be at least 1Mi. A number without a unit means bytes: write 10Gi for ten gibibytes'
                      rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''1Mi'')) >= 0'
                  scratchStorageClassName:
                    description: |-
                      Storage class of the temporary volumes on which backups are verified. By default, a backup job that needs at most 8Gi of
                      temporary space uses the disk of its node, and a job that needs more uses a volume of `storageClassName`.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  size:
                    default: 8Gi
                    description: |-
                      Size of each volume: an integer with Ki, Mi, Gi, Ti, k, M, G or T. Default: 8Gi. You can increase the size if the
                      storage class allows that. Volumes cannot shrink, but you can take back a size that they have not reached.
                    maxLength: 20
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|Ti|k|M|G|T)?$
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be at least 1Mi. A number without a unit means bytes: write 10Gi for ten gibibytes'
                      rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''1Mi'')) >= 0'
                  storageClassName:
                    description: |-
                      Storage class of the volumes. Default: the default class of the Kubernetes cluster. This field cannot be changed after
                      the Mainstay cluster has formed.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  whenDeleted:
                    default: Retain
                    description: 'What happens to the volumes when the cluster is deleted. Default: `Retain`.'
                    enum:
                    - Retain
                    - Delete
                    type: string
                  whenScaled:
                    default: Delete
                    description: 'What happens to the volume of a member that is removed because `replicas` was reduced. Default: `Delete`.'
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
                x-kubernetes-validations:
                - message: storage.maxSize must not be below storage.size
                  rule: '!has(self.maxSize) || quantity(self.maxSize).compareTo(quantity(self.size)) >= 0'
                - message: 'class is the old name of storageClassName: set only storageClassName'
                  rule: '!has(self.class) || !has(self.storageClassName) || self.class == self.storageClassName'
              stores:
                description: |-
                  Who may have a `MainstayStore` in this cluster, and with which limits. By default only this namespace. Stores need
                  `auth`, and all of them together count for `quota`.
                nullable: true
                properties:
                  limits:
                    default: {}
                    description: The highest limits of a store, and those of a store that names none.
                    properties:
                      bytesPerSecond:
                        description: 'Size of requests and responses on each member. Default: `64Mi`.'
                        maxLength: 9
                        nullable: true
                        pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                        type: string
                      memory:
                        description: 'Memory on each member, for each of these: the index, waiting requests, and unsent events. Default: `64Mi`.'
                        maxLength: 9
                        nullable: true
                        pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                        type: string
                      quota:
                        description: 'Size of the keys with their history. Beyond it the store rejects writes. Default: `512Mi`.'
                        maxLength: 9
                        nullable: true
                        pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                        type: string
                      requestsPerSecond:
                        description: 'Requests on each member. Further requests wait. Default: 1000.'
                        format: int32
                        minimum: 1
                        nullable: true
                        type: integer
                      watchers:
                        description: 'Watchers on each member. Default: 10000.'
                        format: int32
                        minimum: 1
                        nullable: true
                        type: integer
                    type: object
                  namespaces:
                    description: |-
                      Other namespaces that may have stores in this cluster; `*` for all. If you remove a namespace, its stores keep
                      their data, but their clients lose access.
                    items:
                      maxLength: 63
                      pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                      type: string
                    maxItems: 2000
                    type: array
                    x-kubernetes-list-type: set
                  perNamespace:
                    default: 10
                    description: 'The most stores of each other namespace, including those whose resources were deleted. Default: 10.'
                    format: int32
                    maximum: 2000
                    minimum: 1
                    type: integer
                type: object
              tls:
                default:
                  caDays: 3650
                  certificateDays: 90
                  renewBeforeDays: 30
                  source: Operator
                description: Certificates of the members and their clients. TLS is always enabled.
                properties:
                  caDays:
                    default: 3650
                    description: 'Validity of the operator''s CAs in days: 30 to 36500. Default: 3650.'
                    format: int32
                    maximum: 36500
                    minimum: 30
                    type: integer
                  certManager:
                    description: 'Issuers of cert-manager. Required with `source: CertManager`.'
                    nullable: true
                    properties:
                      clientIssuer:
                        description: Issuer of the certificates of clients and of the client port.
                        properties:
                          group:
                            default: cert-manager.io
                            description: 'API group of the issuer. Default: `cert-manager.io`.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            default: Issuer
                            description: '`Issuer`, `ClusterIssuer`, or the kind of an external issuer, such as `AWSPCAClusterIssuer`. Default: `Issuer`.'
                            maxLength: 63
                            pattern: ^[A-Z][A-Za-z0-9]*$
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: the kind of an issuer must be Issuer or ClusterIssuer; for an external issuer, also set its group
                          rule: self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']
                      peerIssuer:
                        description: Issuer of the certificates for connections between members.
                        properties:
                          group:
                            default: cert-manager.io
                            description: 'API group of the issuer. Default: `cert-manager.io`.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            default: Issuer
                            description: '`Issuer`, `ClusterIssuer`, or the kind of an external issuer, such as `AWSPCAClusterIssuer`. Default: `Issuer`.'
                            maxLength: 63
                            pattern: ^[A-Z][A-Za-z0-9]*$
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: the kind of an issuer must be Issuer or ClusterIssuer; for an external issuer, also set its group
                          rule: self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']
                    required:
                    - clientIssuer
                    - peerIssuer
                    type: object
                    x-kubernetes-validations:
                    - message: 'tls.certManager.clientIssuer and peerIssuer must differ: a client certificate must not give access to the peer port'
                      rule: self.clientIssuer.name != self.peerIssuer.name || self.clientIssuer.kind != self.peerIssuer.kind || self.clientIssuer.group != self.peerIssuer.group
                  certificateDays:
                    default: 90
                    description: 'Validity of certificates in days: 2 to 3650. Default: 90.'
                    format: int32
                    maximum: 3650
                    minimum: 2
                    type: integer
                  extraSANs:
                    description: |-
                      Additional DNS names and IP addresses for the server certificates. Names with other characters than ASCII need
                      their encoded form, such as `xn--bcher-kva.example`.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^[0-9A-Za-z*:._-]+$
                      type: string
                    maxItems: 32
                    type: array
                  renewBeforeDays:
                    default: 30
                    description: |-
                      Certificates are renewed this many days before they expire: 1 to 365, and at most half of `certificateDays`.
                      Default: 30. For CAs the number of days is three times this value, but at most a third of `caDays`.
                    format: int32
                    maximum: 365
                    minimum: 1
                    type: integer
                  secrets:
                    description: 'Secrets that you provide and renew. Required with `source: Secrets`.'
                    nullable: true
                    properties:
                      operator:
                        description: Secret with the client certificate of the operator. Its common name must be `root`.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                      peer:
                        description: |-
                          Secret with the certificate for connections between members. The certificate must have the DNS name
                          `*.<cluster>-peer.<namespace>.svc`; on the peer port, members accept no certificate without this name.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                      server:
                        description: |-
                          Secret with the certificate for the client port and with the CA that signs client certificates. The certificate
                          must have the DNS names that your clients use, and those that the operator uses: `*.<cluster>-peer.<namespace>.svc`
                          and `<cluster>-client.<namespace>.svc`.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    required:
                    - operator
                    - peer
                    - server
                    type: object
                    x-kubernetes-validations:
                    - message: 'tls.secrets.peer must differ from the other two Secrets: a client certificate must not give access to the peer port'
                      rule: self.server != self.peer && self.operator != self.peer
                  source:
                    default: Operator
                    description: 'Who issues the certificates. Default: `Operator`.'
                    enum:
                    - Operator
                    - CertManager
                    - Secrets
                    type: string
                type: object
                x-kubernetes-validations:
                - message: tls.certManager must be set if and only if tls.source is CertManager
                  rule: (self.source == 'CertManager') == has(self.certManager)
                - message: tls.secrets must be set if and only if tls.source is Secrets
                  rule: (self.source == 'Secrets') == has(self.secrets)
                - message: tls.renewBeforeDays must be at most half of tls.certificateDays
                  rule: self.renewBeforeDays * 2 <= self.certificateDays
              version:
                default: 0.5.0
                description: |-
                  Version of the server, which is the tag of its image. Default: the version of the operator. Only a hibernated cluster
                  can skip a minor version.
                maxLength: 128
                minLength: 1
                pattern: ^[A-Za-z0-9_][A-Za-z0-9_.-]*$
                type: string
            type: object
            x-kubernetes-validations:
            - message: without spec.auth every client with a certificate may read and write all keys. To disable authentication, set auth.enabled to false; then auth can be removed
              rule: has(self.auth) || !has(oldSelf.auth) || !oldSelf.auth.enabled
            - message: 'stores need spec.auth: without it, the client of a deleted store could read and write the default store'
              rule: '!has(self.stores) || (has(self.auth) && self.auth.enabled)'
          status:
            default:
              observedGeneration: -1
            description: State of a cluster.
            nullable: true
            properties:
              awaitsAccessRules:
                description: Whether the restored cluster waits until its users, roles and stores match their resources.
                type: boolean
              backupCheck:
                description: The check of backups that the cluster waits for.
                nullable: true
                properties:
                  backup:
                    description: The backup to verify. Without it, the check searches for backups.
                    nullable: true
                    type: string
                  digest:
                    description: The digest of its image.
                    nullable: true
                    type: string
                  id:
                    description: What the answer is for.
                    type: string
                  version:
                    description: The version that must restore it.
                    nullable: true
                    type: string
                required:
                - id
                type: object
              certificatesUntil:
                description: The earliest date on which a certificate of the cluster expires.
                nullable: true
                type: string
              clusterID:
                description: ID of the cluster, hexadecimal.
                nullable: true
                type: string
              conditions:
                description: |-
                  `Available`, `Reconciling`, `Stalled`, `Degraded`, `TLSReady`, `QuorumLost`, `Ready`, `Colocated`, `Standby` and `SpaceLow`. A hibernated or
                  paused cluster is `Ready`, because it matches the spec.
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
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              dbSize:
                description: Size of the largest database of all members.
                nullable: true
                type: string
              leader:
                description: Name of the leader.
                nullable: true
                type: string
              members:
                description: State of each member.
                items:
                  description: State of a member.
                  properties:
                    certificatesUntil:
                      description: The earliest time at which a certificate of the cluster expires. All members have the same value.
                      format: date-time
                      nullable: true
                      type: string
                    dbSize:
                      description: Size of the database in bytes.
                      format: int64
                      nullable: true
                      type: integer
                    id:
                      description: ID of the member, hexadecimal.
                      nullable: true
                      type: string
                    incarnation:
                      default: 0
                      description: 'Incarnation of the member: a number that increases each time the member is replaced.'
                      format: int64
                      minimum: 0
                      type: integer
                    lag:
                      description: Number of log entries that the member is behind the leader.
                      format: int64
                      nullable: true
                      type: integer
                    message:
                      description: Why the member does not serve clients.
                      nullable: true
                      type: string
                    name:
                      description: Name of the member and of its pod.
                      type: string
                    phase:
                      description: 'Phase of the member: Bootstrapping, Adding, Joining, Voter, Leaving, Removed, Replacing, Held or Identifying.'
                      nullable: true
                      type: string
                    ready:
                      default: false
                      description: Whether the member serves clients.
                      type: boolean
                    role:
                      description: '`leader`, `follower`, `learner`, or `none` if the member has no leader or does not take part in the cluster.'
                      nullable: true
                      type: string
                    updated:
                      default: false
                      description: Whether the pod has the newest template.
                      type: boolean
                    version:
                      description: Version that the server reports.
                      nullable: true
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 64
                type: array
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              operatorUpgrade:
                default: false
                description: |-
                  Whether pods are being replaced because of a new version of the operator. Other clusters replace their pods
                  for the new version only after this cluster is ready.
                type: boolean
              ownsVolumes:
                default: false
                description: |-
                  Whether all volumes belong to this cluster, so that `storage.whenDeleted: Delete` would delete all of them. False
                  while volumes are being adopted, and while the operator's record is lost.
                type: boolean
              phase:
                description: Summary of the state of a cluster.
                enum:
                - Pending
                - Bootstrapping
                - Restoring
                - Running
                - Degraded
                - ScalingUp
                - ScalingDown
                - Upgrading
                - Repairing
                - Rotating
                - Resizing
                - Hibernating
                - Hibernated
                - Waking
                - Paused
                - Unknown
                - QuorumLost
                - Recovering
                - Deleting
                nullable: true
                type: string
              ready:
                description: 'Two numbers, such as `2/3`: the voting members that serve clients, and `spec.replicas`.'
                nullable: true
                type: string
              readyReplicas:
                default: 0
                description: Number of voting members that serve clients.
                format: int32
                type: integer
              recoveries:
                default: 0
                description: |-
                  The annotation `mainstay.dev/recover-quorum` takes effect only if it contains this number. The number increases with
                  each recovery, and also if a recovery was requested while a quorum served.
                format: int32
                minimum: 0
                type: integer
              reloadClientsBefore:
                description: 'While the CA for clients is being replaced: clients must load the new files of their Secrets before this time.'
                format: date-time
                nullable: true
                type: string
              replicas:
                default: 0
                description: Number of members, including learners.
                format: int32
                type: integer
              restoredAt:
                description: When the restore began from which the cluster has its data.
                format: date-time
                nullable: true
                type: string
              selector:
                description: Label selector of the pods, for the scale subresource.
                nullable: true
                type: string
              startedEmptyAt:
                description: When the cluster was formed, if it is known to have begun without data.
                format: date-time
                nullable: true
                type: string
              storageSize:
                description: The last `storage.size` that all volumes have reached. `storage.size` cannot be set below this size.
                maxLength: 20
                nullable: true
                type: string
              version:
                description: Version that all pods run. During an update this is the previous version.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: MainstayCluster
        type: object
        x-kubernetes-validations:
        - message: 'the name of a MainstayCluster becomes part of DNS names: at most 40 characters, lower case letters, digits and dashes, beginning with a letter'
          optionalOldSelf: true
          rule: (self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')) || oldSelf.hasValue() && true
        - message: 'storage.storageClassName cannot be changed once the cluster has formed: the volumes exist. Restore a backup into a new cluster instead'
          rule: '!has(self.status) || !has(self.status.clusterID) || (has(self.spec.storage.storageClassName) ? self.spec.storage.storageClassName : has(self.spec.storage.class) ? self.spec.storage.class : '''') == (has(oldSelf.spec.storage.storageClassName) ? oldSelf.spec.storage.storageClassName : has(oldSelf.spec.storage.class) ? oldSelf.spec.storage.class : '''')'
        - message: 'storage.size cannot shrink below status.storageSize: the volumes have that size already'
          rule: '!has(self.status) || !has(self.status.storageSize) || [oldSelf.spec.storage.size, self.status.storageSize].exists(size, quantity(self.spec.storage.size).compareTo(quantity(size)) >= 0)'
        - message: 'tls.secrets must not name a Secret that the operator writes for this cluster, such as <cluster>-server-tls: give your Secrets other names'
          optionalOldSelf: true
          rule: (!has(self.spec.tls.secrets) || ['ca', 'peer-ca', 'server-tls', 'peer-tls', 'client-tls', 'operator-tls'].all(suffix, !((self.metadata.name + '-' + suffix) in [self.spec.tls.secrets.server, self.spec.tls.secrets.peer, self.spec.tls.secrets.operator]))) || oldSelf.hasValue() && oldSelf.value().spec.tls == self.spec.tls
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaykeysets.mainstay.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/part-of: mainstay
spec:
  group: mainstay.dev
  names:
    categories:
    - mainstay
    kind: MainstayKeySet
    plural: mainstaykeysets
    shortNames:
    - mks
    singular: mainstaykeyset
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: CLUSTER
      type: string
    - jsonPath: .spec.prefix
      name: PREFIX
      type: string
    - jsonPath: .status.keys
      name: KEYS
      type: integer
    - jsonPath: .status.inSync
      name: IN SYNC
      type: integer
    - jsonPath: .status.drifts
      name: DRIFTS
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: REASON
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Keys of a MainstayCluster. The operator watches them and corrects every value that differs from the spec.
        properties:
          spec:
            description: Keys in a cluster. The operator makes sure that they have the declared values.
            properties:
              cluster:
                description: Name of the `MainstayCluster` in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
              entries:
                description: |-
                  ConfigMaps and Secrets of the same namespace. Each of their entries becomes a key. These keys and their
                  values count towards the limits that are described at the field `keys`.
                items:
                  description: All entries of a ConfigMap or Secret. Set exactly one of `configMap` and `secret`.
                  properties:
                    configMap:
                      description: Name of a ConfigMap in the same namespace.
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                      - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    secret:
                      description: Name of a Secret in the same namespace.
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                      - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    under:
                      description: |-
                        Text between the prefix and the name of each entry, such as `flags/`. The key of the entry `a` is then
                        `<prefix>flags/a`.
                      maxLength: 256
                      minLength: 1
                      nullable: true
                      type: string
                  type: object
                  x-kubernetes-validations:
                  - message: each item of `entries` needs exactly one of the fields `configMap` and `secret`
                    rule: has(self.configMap) != has(self.secret)
                maxItems: 32
                type: array
              keys:
                description: |-
                  The keys and their values. At most 1,000 keys, including those of `entries`. Keys, values and the ConfigMaps and
                  Secrets that they come from may have 4 MiB in total. The keys and values of all `MainstayKeySet`s in a
                  namespace may have 8 MiB. Beyond these limits the condition `Ready` has the reason `TooLarge`, and the operator does
                  not change the keys.
                items:
                  description: A key and its value. Set exactly one of `value`, `base64`, `template` and `from`.
                  properties:
                    base64:
                      description: The value in Base64 (RFC 4648), for binary data.
                      nullable: true
                      pattern: ^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$
                      type: string
                    from:
                      description: Read the value from an entry of a ConfigMap or Secret.
                      nullable: true
                      properties:
                        configMap:
                          description: An entry of a ConfigMap.
                          nullable: true
                          properties:
                            key:
                              description: Key of the entry.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the ConfigMap or Secret in the same namespace.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                                rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                          required:
                          - key
                          - name
                          type: object
                        secret:
                          description: An entry of a Secret.
                          nullable: true
                          properties:
                            key:
                              description: Key of the entry.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the ConfigMap or Secret in the same namespace.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                                rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                          required:
                          - key
                          - name
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: '`from` needs exactly one of the fields `configMap` and `secret`'
                        rule: has(self.configMap) != has(self.secret)
                    key:
                      description: The key, without the prefix.
                      maxLength: 512
                      minLength: 1
                      type: string
                    template:
                      description: |-
                        A Jinja template for the value, such as `{{ host }}:{{ port | default('2379') }}`. It can use only the variables
                        of `variables`. The template can have at most 64 KiB. The rendered value counts towards the limits that are
                        described at the field `keys`.
                      maxLength: 65536
                      nullable: true
                      type: string
                    value:
                      description: The value as text.
                      nullable: true
                      type: string
                  required:
                  - key
                  type: object
                  x-kubernetes-validations:
                  - message: a key needs exactly one of the fields `value`, `base64`, `template` and `from`
                    rule: '[has(self.value), has(self.base64), has(self.template), has(self.from)].filter(given, given).size() == 1'
                maxItems: 1000
                type: array
                x-kubernetes-list-map-keys:
                - key
                x-kubernetes-list-type: map
              prefix:
                description: Prefix of all keys, such as `apps/web/`. The operator changes no keys outside of it. The prefix cannot be changed.
                maxLength: 256
                minLength: 1
                type: string
              prune:
                default: false
                description: |-
                  Delete keys under the prefix that neither this nor an older `MainstayKeySet` declares. Default: `false`, so such keys
                  stay.
                type: boolean
              suspend:
                default: false
                description: 'Stop watching and correcting the keys while this is `true`. Default: `false`.'
                type: boolean
              suspended:
                description: 'Deprecated: use `suspend`. If one of the two is `true`, it applies.'
                type: boolean
              unlisted:
                description: 'Deprecated: use `prune`. `Delete` means `prune: true`, whatever `prune` says.'
                enum:
                - Keep
                - Delete
                type: string
              user:
                description: |-
                  Name of a `MainstayUser` in the same namespace. The operator reads and writes the keys as this user. The user needs
                  a role with `ReadWrite` on the prefix. This field is required if the cluster has authentication.
                  Otherwise it is not allowed.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
              variables:
                description: Variables for templates.
                items:
                  description: A variable for templates. Set exactly one of `value` and `from`.
                  properties:
                    from:
                      description: Read the value from an entry of a ConfigMap or Secret.
                      nullable: true
                      properties:
                        configMap:
                          description: An entry of a ConfigMap.
                          nullable: true
                          properties:
                            key:
                              description: Key of the entry.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the ConfigMap or Secret in the same namespace.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                                rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                          required:
                          - key
                          - name
                          type: object
                        secret:
                          description: An entry of a Secret.
                          nullable: true
                          properties:
                            key:
                              description: Key of the entry.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the ConfigMap or Secret in the same namespace.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                                rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                          required:
                          - key
                          - name
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: '`from` needs exactly one of the fields `configMap` and `secret`'
                        rule: has(self.configMap) != has(self.secret)
                    name:
                      description: Name of the variable in templates.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[A-Za-z_][A-Za-z0-9_]*$
                      type: string
                    value:
                      description: The value as text.
                      nullable: true
                      type: string
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: a variable needs exactly one of the fields `value` and `from`
                    rule: has(self.value) != has(self.from)
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              whenDeleted:
                default: Delete
                description: 'What happens to the keys when this resource is deleted. Default: `Delete`.'
                enum:
                - Retain
                - Delete
                type: string
            required:
            - cluster
            - prefix
            type: object
            x-kubernetes-validations:
            - message: '`cluster` and `prefix` cannot be changed: create another MainstayKeySet'
              rule: self.cluster == oldSelf.cluster && self.prefix == oldSelf.prefix
            - message: '`prune: true` with neither `keys` nor `entries` would delete every key under the prefix'
              rule: '!(self.prune || has(self.unlisted) && self.unlisted == ''Delete'') || (has(self.keys) && self.keys.size() > 0) || (has(self.entries) && self.entries.size() > 0)'
          status:
            default:
              observedGeneration: -1
            description: State of a key set.
            nullable: true
            properties:
              applied:
                description: |-
                  Digest of the versions of the spec, ConfigMaps and Secrets that were last applied completely. The digest contains
                  no values. While these versions stay the same, a key in the cluster that differs from its declaration counts as drift.
                nullable: true
                type: string
              conditions:
                description: '`Ready`: true if all declared keys have the declared values.'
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
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              conflicts:
                description: Declared keys that belong to another `MainstayKeySet`.
                items:
                  description: A key that belongs to another `MainstayKeySet`.
                  properties:
                    heldBy:
                      description: Name of the older `MainstayKeySet` that owns the key.
                      type: string
                    key:
                      description: The key, without the prefix.
                      type: string
                  required:
                  - heldBy
                  - key
                  type: object
                maxItems: 1000
                type: array
              drifts:
                default: 0
                description: How often the operator corrected a key that somebody had changed.
                format: int64
                type: integer
              inSync:
                default: 0
                description: Number of declared keys that have the declared value in the cluster.
                format: int64
                type: integer
              keys:
                default: 0
                description: Number of declared keys, including those of `entries`.
                format: int64
                type: integer
              lastDriftAt:
                description: When the operator last corrected a key.
                format: date-time
                nullable: true
                type: string
              managed:
                description: |-
                  Keys, without the prefix, that the operator has written or is about to write for this resource. The operator
                  updates this list before it writes, so that it can delete the keys later even after a crash.
                items:
                  type: string
                type: array
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MainstayKeySet
        type: object
        x-kubernetes-validations:
        - message: the name of this resource can have at most 128 characters
          optionalOldSelf: true
          rule: (self.metadata.name.size() <= 128) || oldSelf.hasValue() && true
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstayroles.mainstay.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/part-of: mainstay
spec:
  group: mainstay.dev
  names:
    categories:
    - mainstay
    kind: MainstayRole
    plural: mainstayroles
    shortNames:
    - msr
    singular: mainstayrole
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: CLUSTER
      type: string
    - jsonPath: .status.name
      name: ROLE
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: REASON
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A role of a MainstayCluster, with its permissions on keys.
        properties:
          spec:
            description: A role of a cluster.
            properties:
              cluster:
                description: Name of the `MainstayCluster` in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
              permissions:
                description: All permissions of the role. Other permissions that somebody grants to the role are revoked.
                items:
                  description: A permission on one key or on a range of keys. Set exactly one of `key`, `prefix`, `from` and `all`.
                  properties:
                    access:
                      description: Whether the role may read, write or both.
                      enum:
                      - Read
                      - Write
                      - ReadWrite
                      type: string
                    all:
                      description: All keys of the cluster.
                      type: boolean
                    from:
                      description: First key of a range. Needs `to`.
                      maxLength: 1024
                      minLength: 1
                      nullable: true
                      type: string
                    key:
                      description: A single key.
                      maxLength: 1024
                      minLength: 1
                      nullable: true
                      type: string
                    prefix:
                      description: All keys that begin with this prefix.
                      maxLength: 1024
                      minLength: 1
                      nullable: true
                      type: string
                    to:
                      description: 'End of the range: the first key that does not belong to it.'
                      maxLength: 1024
                      minLength: 1
                      nullable: true
                      type: string
                  required:
                  - access
                  type: object
                  x-kubernetes-validations:
                  - message: a permission needs exactly one of the fields `key`, `prefix`, `from` and `all`
                    rule: '[has(self.key), has(self.prefix), has(self.from), has(self.all) && self.all].filter(given, given).size() == 1'
                  - message: '`from` and `to` must be set together'
                    rule: has(self.from) == has(self.to)
                  - message: '`to` must be greater than `from` in byte order'
                    rule: '!has(self.from) || !has(self.to) || self.from < self.to'
                maxItems: 256
                type: array
              roleName:
                description: 'Name of the role in the cluster. Default: the name of this resource. It cannot be changed.'
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: the role root always has all permissions and cannot be declared
                  rule: self != 'root'
              whenDeleted:
                default: Delete
                description: 'What happens to the role in the cluster when this resource is deleted. Default: `Delete`.'
                enum:
                - Retain
                - Delete
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: 'cluster and roleName cannot be changed: create another MainstayRole'
              rule: self.cluster == oldSelf.cluster && has(self.roleName) == has(oldSelf.roleName) && (!has(self.roleName) || self.roleName == oldSelf.roleName)
          status:
            default:
              observedGeneration: -1
            description: State of a role.
            nullable: true
            properties:
              conditions:
                description: '`Ready`: true if the role in the cluster matches the spec.'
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
              drifts:
                default: 0
                description: How often the operator corrected a change that somebody made in the cluster.
                format: int32
                minimum: 0
                type: integer
              name:
                description: Name of the role in the cluster.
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
        title: MainstayRole
        type: object
        x-kubernetes-validations:
        - message: the role root always has all permissions and cannot be declared
          rule: has(self.spec.roleName) || self.metadata.name != 'root'
        - message: the name of this resource can have at most 128 characters
          optionalOldSelf: true
          rule: (self.metadata.name.size() <= 128) || oldSelf.hasValue() && true
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaystores.mainstay.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/part-of: mainstay
spec:
  group: mainstay.dev
  names:
    categories:
    - mainstay
    kind: MainstayStore
    plural: mainstaystores
    shortNames:
    - mss
    singular: mainstaystore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: CLUSTER
      type: string
    - jsonPath: .status.name
      name: STORE
      type: string
    - jsonPath: .status.limits.quota
      name: QUOTA
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: REASON
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A store in a MainstayCluster. To its clients it is a separate etcd.
        properties:
          spec:
            description: A store in a cluster.
            properties:
              certificate:
                description: A client certificate that selects this store. Its Secret also has the URL of the cluster, in `endpoints`.
                nullable: true
                properties:
                  secretName:
                    description: |-
                      Name of the Secret that the operator writes in the same namespace, with `ca.crt`, `tls.crt` and
                      `tls.key`. The operator renews the certificate. This works only if the cluster has
                      `tls.source: Operator`.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                required:
                - secretName
                type: object
              clients:
                description: Further common names of certificates that select this store. Not together with `clusterNamespace`.
                items:
                  maxLength: 256
                  minLength: 1
                  type: string
                maxItems: 31
                type: array
                x-kubernetes-list-type: set
              cluster:
                description: Name of the `MainstayCluster`. It needs authentication. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
              clusterNamespace:
                description: |-
                  Namespace of the cluster, which must allow this namespace in `spec.stores`. Default: the namespace of this
                  resource. It cannot be changed.
                maxLength: 63
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
              limits:
                default: {}
                description: Each limit is by default that of `spec.stores.limits` of the cluster, and cannot be higher.
                properties:
                  bytesPerSecond:
                    description: 'Size of requests and responses on each member. Default: `64Mi`.'
                    maxLength: 9
                    nullable: true
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                    type: string
                  memory:
                    description: 'Memory on each member, for each of these: the index, waiting requests, and unsent events. Default: `64Mi`.'
                    maxLength: 9
                    nullable: true
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                    type: string
                  quota:
                    description: 'Size of the keys with their history. Beyond it the store rejects writes. Default: `512Mi`.'
                    maxLength: 9
                    nullable: true
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                    type: string
                  requestsPerSecond:
                    description: 'Requests on each member. Further requests wait. Default: 1000.'
                    format: int32
                    minimum: 1
                    nullable: true
                    type: integer
                  watchers:
                    description: 'Watchers on each member. Default: 10000.'
                    format: int32
                    minimum: 1
                    nullable: true
                    type: integer
                type: object
              retention:
                description: Revisions of this age are compacted, such as `5m`. By default only clients compact.
                maxLength: 8
                nullable: true
                pattern: ^[1-9][0-9]*(s|m|h)$
                type: string
              whenDeleted:
                default: Retain
                description: 'What happens to the store and its data when this resource is deleted. Default: `Retain`.'
                enum:
                - Retain
                - Delete
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: 'cluster and clusterNamespace cannot be changed: keep this resource, create another one, and move the data into it'
              rule: self.cluster == oldSelf.cluster && has(self.clusterNamespace) == has(oldSelf.clusterNamespace) && (!has(self.clusterNamespace) || self.clusterNamespace == oldSelf.clusterNamespace)
            - message: 'only a store in the namespace of its cluster can have clients: it would take the connections of everybody with these names'
              rule: '!has(self.clusterNamespace) || !has(self.clients)'
          status:
            default:
              observedGeneration: -1
            description: State of a store.
            nullable: true
            properties:
              certificateUntil:
                description: When the certificate expires.
                format: date-time
                nullable: true
                type: string
              commonName:
                description: The common name of the certificates that select this store. Missing until the store exists.
                nullable: true
                type: string
              conditions:
                description: '`Ready`: true if the store matches the spec, and its clients can write.'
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
              drifts:
                default: 0
                description: How often the operator corrected a change that somebody made in the cluster.
                format: int32
                minimum: 0
                type: integer
              limits:
                description: The limits that the store has. Missing until the store exists.
                nullable: true
                properties:
                  bytesPerSecond:
                    description: 'Size of requests and responses on each member. Default: `64Mi`.'
                    maxLength: 9
                    nullable: true
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                    type: string
                  memory:
                    description: 'Memory on each member, for each of these: the index, waiting requests, and unsent events. Default: `64Mi`.'
                    maxLength: 9
                    nullable: true
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                    type: string
                  quota:
                    description: 'Size of the keys with their history. Beyond it the store rejects writes. Default: `512Mi`.'
                    maxLength: 9
                    nullable: true
                    pattern: ^[1-9][0-9]*(Ki|Mi|Gi|k|M|G)$
                    type: string
                  requestsPerSecond:
                    description: 'Requests on each member. Further requests wait. Default: 1000.'
                    format: int32
                    minimum: 1
                    nullable: true
                    type: integer
                  watchers:
                    description: 'Watchers on each member. Default: 10000.'
                    format: int32
                    minimum: 1
                    nullable: true
                    type: integer
                type: object
              name:
                description: 'Name of the store in the cluster: namespace and name of this resource, with a dot between them.'
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              quotaUsedPercent:
                description: How much of its quota the store uses.
                format: int32
                minimum: 0
                nullable: true
                type: integer
              reloadClientsBefore:
                description: 'While the CA for clients is being replaced: clients must load the new files of their Secrets before this time.'
                format: date-time
                nullable: true
                type: string
              secretName:
                description: The Secret with the certificate. The operator deletes it if `spec.certificate` names another one.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: MainstayStore
        type: object
        x-kubernetes-validations:
        - message: the name of this resource can have at most 63 characters
          optionalOldSelf: true
          rule: (self.metadata.name.size() <= 63) || oldSelf.hasValue() && true
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstayusers.mainstay.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: mainstay-operator
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/name: mainstay-operator
    app.kubernetes.io/part-of: mainstay
spec:
  group: mainstay.dev
  names:
    categories:
    - mainstay
    kind: MainstayUser
    plural: mainstayusers
    shortNames:
    - msu
    singular: mainstayuser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: CLUSTER
      type: string
    - jsonPath: .status.name
      name: USER
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: REASON
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A user of a MainstayCluster, with its roles and its credentials.
        properties:
          spec:
            description: A user of a cluster.
            properties:
              acceptFullAccess:
                description: |-
                  Issue and renew the certificate even while the cluster has no authentication. It then gives access to all keys,
                  whatever `roles` says.
                type: boolean
              certificate:
                description: A client certificate that identifies the user.
                nullable: true
                properties:
                  secretName:
                    description: |-
                      Name of the Secret that the operator writes in the same namespace, with `ca.crt`, `tls.crt` and
                      `tls.key`. The operator renews the certificate. This works only if the cluster has
                      `tls.source: Operator`.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                required:
                - secretName
                type: object
              cluster:
                description: Name of the `MainstayCluster` in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'must be the name of a Kubernetes object: lower case letters, digits, dashes and dots, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
              password:
                description: The password of the user. Set `password`, `certificate` or both.
                nullable: true
                properties:
                  generate:
                    default: false
                    description: 'Create the Secret with a random password if it does not exist. Default: `false`.'
                    type: boolean
                  secret:
                    description: |-
                      Secret with the password, at most 72 bytes. If you change the value in the Secret, the operator
                      changes the password of the user.
                    properties:
                      key:
                        default: password
                        description: |-
                          Key in the Secret. Default: `password`. The value must be UTF-8 text and not empty. Trailing newlines are
                          ignored.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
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
                  secretName:
                    description: 'Deprecated: use `secret.name`.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: set secret.name, and remove secretName, which is its old spelling
                  rule: 'has(self.secretName) ? !has(self.secret) || self.secretName == self.secret.name : has(self.secret)'
              roles:
                description: |-
                  All roles of the user, by their names in the cluster. Other roles that somebody grants to the user
                  are revoked.
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: set
              userName:
                description: 'Name of the user in the cluster. Default: the name of this resource. It cannot be changed.'
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: the user root is configured in spec.auth of the cluster
                  rule: self != 'root'
              whenDeleted:
                default: Delete
                description: 'What happens to the user in the cluster when this resource is deleted. Default: `Delete`.'
                enum:
                - Retain
                - Delete
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: 'cluster and userName cannot be changed: create another MainstayUser'
              rule: self.cluster == oldSelf.cluster && has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)
            - message: a user needs a password, a certificate or both
              rule: has(self.password) || has(self.certificate)
            - message: 'password and certificate need different Secrets: otherwise the operator would overwrite the password'
              rule: '!has(self.password) || !has(self.certificate) || (has(self.password.secret) ? self.password.secret.name : self.password.secretName) != self.certificate.secretName'
          status:
            default:
              observedGeneration: -1
            description: State of a user.
            nullable: true
            properties:
              certificateUntil:
                description: When the certificate expires.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: '`Ready`: true if the user in the cluster matches the spec.'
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
              drifts:
                default: 0
                description: How often the operator corrected a change that somebody made in the cluster.
                format: int32
                minimum: 0
                type: integer
              name:
                description: Name of the user in the cluster.
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              passwordVersion:
                description: 'Version of the Secret from which the password was last set: UID, resource version and key.'
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: MainstayUser
        type: object
        x-kubernetes-validations:
        - message: the user root is configured in spec.auth of the cluster
          rule: has(self.spec.userName) || self.metadata.name != 'root'
        - message: the name of this resource can have at most 63 characters
          optionalOldSelf: true
          rule: (self.metadata.name.size() <= 63) || oldSelf.hasValue() && true
    served: true
    storage: true
    subresources:
      status: {}
