{{- /*
Rejects the deletion of protected clusters, of their namespaces, and of the claims of their members and backups. A finalizer could
only delay it, because Kubernetes cannot cancel a deletion.

With "perCluster", the API server evaluates the expression for each cluster in the namespace, as "params". Such a policy fails if
the CRD is missing. Then it must not block all deletions in the Kubernetes cluster, so it has the failure policy Ignore.
*/}}
{{- define "operator.refuseDeletion" }}
{{- $name := printf "%s-%s" (include "operator.fullname" .root) .name }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" .root | nindent 4 }}
spec:
  {{- if .perCluster }}
  failurePolicy: Ignore
  paramKind:
    apiVersion: mainstay.dev/v1alpha1
    kind: MainstayCluster
  {{- else }}
  failurePolicy: Fail
  {{- end }}
  matchConstraints:
    resourceRules:
      - apiGroups: [{{ .group | default "" | quote }}]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [{{ .resource }}]
    {{- with .root.Values.watchNamespaces }}
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{ toJson . }}
    {{- end }}
  {{- if eq .resource "persistentvolumeclaims" }}
  {{- /* The operator deletes the claims of members that it has removed. */}}
  matchConditions:
    - name: not-the-operator
      expression: "request.userInfo.username != 'system:serviceaccount:{{ .root.Release.Namespace }}:{{ include "operator.serviceAccount" .root }}'"
  {{- end }}
  validations:
    - expression: {{ printf "!(%s)" .refused | quote }}
      messageExpression: {{ printf "%s + ' has deletion protection: set spec.deletionProtection to false before you delete %s'" .subject .what | quote }}
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" .root | nindent 4 }}
spec:
  policyName: {{ $name }}
  {{- if .perCluster }}
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  {{- end }}
  validationActions: [Deny]
{{- end }}
{{- if .Values.protectClusters }}
{{- $protected := "params.spec.?deletionProtection.orValue(false)" }}
{{- $cluster := "'the MainstayCluster ' + params.metadata.name" }}
{{- include "operator.refuseDeletion" (dict
  "root" . "name" "deletion" "group" "mainstay.dev" "resource" "mainstayclusters"
  "refused" "oldObject.spec.?deletionProtection.orValue(false)"
  "subject" "'this cluster'" "what" "it"
) }}
{{- include "operator.refuseDeletion" (dict
  "root" . "name" "namespace-deletion" "resource" "namespaces" "perCluster" true
  "refused" $protected
  "subject" $cluster "what" "its namespace"
) }}
{{- /* The operator adds a finalizer to the claims of members and backups. Anybody who may change a claim can remove it. */}}
{{- $finalizers := "oldObject.metadata.?finalizers.orValue([]).filter(name, name.startsWith('protection.mainstay.dev/'))" }}
{{- include "operator.refuseDeletion" (dict
  "root" . "name" "claim-deletion" "resource" "persistentvolumeclaims"
  "refused" (printf "%s.size() > 0" $finalizers)
  "subject" (printf "'the MainstayCluster ' + %s[0].split('/')[1]" $finalizers) "what" "a volume with its data or its backups"
) }}
{{- /* The claims of the members are protected even before the operator has added its finalizer. */}}
{{- include "operator.refuseDeletion" (dict
  "root" . "name" "member-claim-deletion" "resource" "persistentvolumeclaims" "perCluster" true
  "refused" (print $protected " && [0, 1, 2, 3, 4, 5, 6, 7, 8].exists(n, n < params.spec.replicas && oldObject.metadata.name == 'data-' + params.metadata.name + '-' + string(n))")
  "subject" $cluster "what" "a volume with its data"
) }}
{{- end }}
