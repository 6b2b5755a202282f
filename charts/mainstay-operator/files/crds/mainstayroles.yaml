# Written by `cargo xtask crds` from operator/api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstayroles.mainstay.dev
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
                minimum: 0.0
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
