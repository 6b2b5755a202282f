# Written by `cargo xtask crds` from operator/api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaybackups.mainstay.dev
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
