# Makes an API server check pods like OpenShift does.
#
# Programs detect OpenShift by the API group of this CRD.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: securitycontextconstraints.security.openshift.io}
spec:
  group: security.openshift.io
  scope: Cluster
  names: {plural: securitycontextconstraints, kind: SecurityContextConstraints}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
# The rules of OpenShift's `restricted-v2` for users and groups, with a typical range of ids.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: user-ranges}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  validations:
    - message: not in the range of the namespace
      expression: >
        ([object.spec.?securityContext.?runAsUser, object.spec.?securityContext.?runAsGroup, object.spec.?securityContext.?fsGroup]
          + object.spec.containers.map(container, container.?securityContext.?runAsUser))
        .all(id, !id.hasValue() || (id.value() >= 1000680000 && id.value() < 1000690000))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: user-ranges}
spec: {policyName: user-ranges, validationActions: [Deny]}
