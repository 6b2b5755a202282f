# Written by `cargo xtask crds` from operator/api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaykeysets.mainstay.dev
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
