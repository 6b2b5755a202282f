{{- /* Not a hook: Helm runs a hook after it has waited for the members, and they wait for this Job. */}}
{{- with include "mainstay.initSuffix" . }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "mainstay.metadata" (list $ . "init" dict (include "mainstay.replaced" $ | fromYaml)) | nindent 2 }}
spec:
  {{- include "mainstay.initJob" $ | nindent 2 }}
{{- if include "mainstay.hookHasRole" $ }}
{{- /* The Job records that it has started a cluster. It keeps its ServiceAccount, which may give access to the bucket. */}}
{{- $name := include "mainstay.fullname" $ }}
{{- $metadata := include "mainstay.metadata" (list $ "-init" "init" dict (include "mainstay.replaced" $ | fromYaml)) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-earlier], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-init}
subjects:
  - {kind: ServiceAccount, name: {{ default "default" $.Values.serviceAccountName | quote }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
{{- end }}
