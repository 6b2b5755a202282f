# Written by `cargo xtask crds` from operator/api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstayusers.mainstay.dev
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
                minimum: 0.0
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
