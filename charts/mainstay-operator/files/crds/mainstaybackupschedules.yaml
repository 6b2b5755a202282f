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
                          Pod Identity or the role of the node.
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
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          x-kubernetes-int-or-string: true
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                      requests:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          x-kubernetes-int-or-string: true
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
                  Start no further backups and no restore drills. If backups become due while this field is `true`, one backup
                  starts when you set it to `false` again. Default: `false`.
                type: boolean
            required:
            - cluster
            - destination
            - schedule
            type: object
          status:
            default:
              observedGeneration: -1
            description: State of a schedule.
            nullable: true
            properties:
              backups:
                description: Names of the verified backups, newest first.
                items:
                  type: string
                type: array
              conditions:
                description: |-
                  `Ready`: true if the last backup that was due is verified. `Restorable`: the result of the last restore
                  drill.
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
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
