{{- /*
The operator keeps the old volume of a replaced member by changing its reclaim policy. RBAC cannot limit that permission to one
field or to some volumes, so an admission policy does. dyn() lets the expressions treat an object as a map.
*/}}
{{- if and .Values.rbac.keepVolumes .Values.rbac.clusterWideReads }}
{{- $name := printf "%s-volumes" (include "operator.fullname" .) }}
{{- $label := "mainstay.dev/retained-for" }}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  {{- include "operator.keepVolumes" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "operator.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [persistentvolumes]
  matchConditions:
    - name: the-operator
      expression: "request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "operator.serviceAccount" . }}'"
  variables:
    - name: labels
      expression: "object.metadata.?labels.orValue({})"
    - name: oldLabels
      expression: "oldObject.metadata.?labels.orValue({})"
  validations:
    - expression: >-
        oldObject.spec.?claimRef.?name.orValue('').matches('^data-.+-[0-9]+$')
        {{- with .Values.watchNamespaces }} && dyn(oldObject.spec.claimRef)['namespace'] in {{ toJson . }}{{ end }}
      message: "the operator may only change the volumes of members"
      reason: Forbidden
    - expression: >-
        '{{ $label }}' in variables.labels
        ? oldObject.spec.persistentVolumeReclaimPolicy == 'Delete' && object.spec.persistentVolumeReclaimPolicy == 'Retain'
        : '{{ $label }}' in variables.oldLabels && object.spec.persistentVolumeReclaimPolicy == 'Delete'
      message: "the operator may only retain a volume, and release a volume that it has retained"
      reason: Forbidden
    - expression: >-
        dyn(object.spec).size() == dyn(oldObject.spec).size()
        && dyn(object.spec).all(field, field == 'persistentVolumeReclaimPolicy' || dyn(object.spec)[field] == dyn(oldObject.spec)[field])
        && variables.labels.all(key, key == '{{ $label }}' || variables.oldLabels[?key] == variables.labels[?key])
        && variables.oldLabels.all(key, key == '{{ $label }}' || key in variables.labels)
        {{- range list "annotations" "finalizers" "ownerReferences" }}
        && dyn(object.metadata).?{{ . }} == dyn(oldObject.metadata).?{{ . }}
        {{- end }}
      message: "the operator may only change the reclaim policy of a volume"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
