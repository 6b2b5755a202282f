# Written by `cargo xtask crds` from operator/api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mainstaystores.mainstay.dev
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
                    minimum: 1.0
                    nullable: true
                    type: integer
                  watchers:
                    description: 'Watchers on each member. Default: 10000.'
                    format: int32
                    minimum: 1.0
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
                minimum: 0.0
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
                    minimum: 1.0
                    nullable: true
                    type: integer
                  watchers:
                    description: 'Watchers on each member. Default: 10000.'
                    format: int32
                    minimum: 1.0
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
                minimum: 0.0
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
