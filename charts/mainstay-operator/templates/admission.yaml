{{- /*
The operator uses the Secrets, ConfigMaps, volumes, service accounts and images that a resource refers to, and creates Services and
Certificates with settings from the spec. These policies check that the user who creates or changes the resource has permission to
do the same directly. They do not apply to the operator itself, which creates the backups of schedules, or to changes that do not
modify the spec.
*/}}
{{- define "operator.secretsRight" -}}
authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
{{- end }}
{{- define "operator.configMapsRight" -}}
authorizer.group('').resource('configmaps').namespace(request.namespace).check('get').allowed()
{{- end }}
{{- define "operator.podsRight" -}}
authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
{{- end }}
{{- define "operator.servicesRight" -}}
authorizer.group('').resource('services').namespace(request.namespace).check('create').allowed()
{{- end }}
{{- define "operator.certificatesRight" -}}
authorizer.group('cert-manager.io').resource('certificates').namespace(request.namespace).check('create').allowed()
{{- end }}
{{- /*
Whether the settings of Services have changed, or those of a new cluster differ from the defaults. The API server sets the defaults
before it evaluates this. For a new cluster, type and annotations are enough: all other settings need the type LoadBalancer.
*/}}
{{- define "operator.serviceSettings" -}}
request.operation == 'CREATE' ? ({{ range $index, $name := list "client" "leader" }}{{ if $index }} || {{ end }}object.spec.?services.?{{ $name }}.?type.orValue('ClusterIP') != 'ClusterIP' || object.spec.?services.?{{ $name }}.?annotations.orValue({}).size() > 0{{ end }}) : object.spec.?services != oldObject.spec.?services
{{- end }}
{{- /* Whether cert-manager gets new or changed requests for certificates. All fields of tls are part of them. */}}
{{- define "operator.certificateSettings" -}}
object.spec.?tls.?source.orValue('Operator') == 'CertManager' && (request.operation == 'CREATE' || object.spec.?tls != oldObject.spec.?tls)
{{- end }}
{{- /* Whether the request to replace the data is new. It has no effect in a new resource, because it contains the uid. */}}
{{- define "operator.replacesData" -}}
{{- $value := "metadata.?annotations[?'mainstay.dev/replace-data']" -}}
request.operation == 'UPDATE' && object.{{ $value }}.hasValue() && object.{{ $value }} != oldObject.{{ $value }}
{{- end }}
{{- /* Whether one of these fields is set and new or changed. */}}
{{- define "operator.changedFields" -}}
{{- range $index, $path := . }}{{ if $index }} || {{ end }}object.spec.{{ $path }}.hasValue() && (request.operation == 'CREATE' || object.spec.{{ $path }} != oldObject.spec.{{ $path }}){{ end }}
{{- end }}
{{- /* Whether a backup destination has a Secret. The field may be an object, a name or null. */}}
{{- define "operator.destinationSecret" -}}
{{- $path := . }}{{ range $index, $kind := list "s3" "gcs" "azure" }}{{ if $index }} || {{ end }}object.spec.{{ $path }}.?{{ $kind }}.?credentialsSecret.orValue(null) != null{{ end }}
{{- end }}
{{- define "operator.destinationSecrets" -}}
({{ include "operator.changedFields" (list .) }}) && ({{ include "operator.destinationSecret" . }})
{{- end }}
{{- /*
Whether a new or changed destination lets a pod access a volume or use an identity in the cloud. This is so if it has a service account
or no Secret.
*/}}
{{- define "operator.destinationPods" -}}
({{ include "operator.changedFields" (list .) }}) && (object.spec.{{ . }}.?serviceAccountName.hasValue() || !({{ include "operator.destinationSecret" . }}))
{{- end }}
{{- /* Whether a key set reads objects of this kind: secret or configMap. */}}
{{- define "operator.keySources" -}}
object.spec.?keys.orValue([]).exists(entry, entry.?from.?{{ . }}.hasValue()) || object.spec.?variables.orValue([]).exists(entry, entry.?from.?{{ . }}.hasValue()) || object.spec.?entries.orValue([]).exists(entry, entry.?{{ . }}.hasValue())
{{- end }}
{{- define "operator.references" }}
{{- $name := printf "%s-%s" (include "operator.fullname" .root) (first .resources) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" .root | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [mainstay.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: {{ toJson .resources }}
    {{- with .root.Values.watchNamespaces }}
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{ toJson . }}
    {{- end }}
  matchConditions:
    - name: not-the-operator
      expression: "request.userInfo.username != 'system:serviceaccount:{{ .root.Release.Namespace }}:{{ include "operator.serviceAccount" .root }}'"
    - name: spec-changes
      expression: "request.operation == 'CREATE' || object.spec != oldObject.spec{{ with .claims }} || {{ . }}{{ end }}"
  validations:
    - expression: >-
        !({{ .secrets }}) || {{ include "operator.secretsRight" . }}
      message: "the spec refers to {{ .refersTo | default "a Secret" }}: for this you need permission to get secrets in this namespace"
      reason: Forbidden
    {{- with .configMaps }}
    - expression: >-
        !({{ . }}) || {{ include "operator.configMapsRight" $ }}
      message: "the spec refers to a ConfigMap: for this you need permission to get configmaps in this namespace"
      reason: Forbidden
    {{- end }}
    {{- with .pods }}
    - expression: >-
        !({{ . }}) || {{ include "operator.podsRight" $ }}
      message: "the spec sets an image, server arguments, a volume, a service account, other pod settings or a bucket without a Secret: for this you need permission to create pods in this namespace"
      reason: Forbidden
    {{- end }}
    {{- with .services }}
    - expression: >-
        !({{ . }}) || {{ include "operator.servicesRight" $ }}
      message: "the spec sets or changes the type, labels, annotations or other settings of a Service: for this you need permission to create services in this namespace"
      reason: Forbidden
    {{- end }}
    {{- with .claims }}
    - expression: >-
        !({{ . }}) || authorizer.group('').resource('persistentvolumeclaims').namespace(request.namespace).check('delete').allowed()
      message: "the annotation mainstay.dev/replace-data deletes volumes: for this you need permission to delete persistentvolumeclaims in this namespace"
      reason: Forbidden
    {{- end }}
    {{- with .certificates }}
    - expression: >-
        !({{ . }}) || {{ include "operator.certificatesRight" $ }}
      message: "the spec requests certificates from cert-manager: for this you need permission to create certificates.cert-manager.io in this namespace"
      reason: Forbidden
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" .root | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- if .Values.rbac.checkReferences }}
{{- $podTemplate := list }}
{{- range list "labels" "annotations" "serviceAccountName" "automountServiceAccountToken" "runtimeClassName" "securityContext" "containerSecurityContext" "env" }}
{{- $podTemplate = append $podTemplate (print "?podTemplate.?" .) }}
{{- end }}
{{- $restored := "?bootstrap.?restoreFrom.?from.?at" }}
{{- $adopts := "?bootstrap.?adoptVolumes" }}
{{- include "operator.references" (dict
  "root" .
  "services" (printf "(%s) || %s" (include "operator.serviceSettings" .) (include "operator.changedFields" (list "?commonLabels")))
  "certificates" (include "operator.certificateSettings" .)
  "resources" (list "mainstayclusters")
  "claims" (include "operator.replacesData" .)
  "secrets" (print (include "operator.changedFields" (list "?tls.?secrets" "?image.?pullSecrets" "?auth.?rootSecret" "?bootstrap.?restoreFrom.?archive.?encryptionKeySecret" (print $restored ".?encryptionKeySecret"))) " || " (include "operator.destinationSecrets" $restored))
  "pods" (print (include "operator.changedFields" (concat (list "?image.?repository" "?server.?extraArgs" "?scheduling.?affinity" "?scheduling.?tolerations" "?scheduling.?priorityClassName") $podTemplate)) " || " (include "operator.destinationPods" $restored) " || " (include "operator.changedFields" (list $adopts)) " && object.spec." $adopts ".orValue(false)")
) }}
{{- include "operator.references" (dict
  "root" .
  "resources" (list "mainstaybackups" "mainstaybackupschedules")
  "secrets" (print (include "operator.destinationSecrets" "?destination") " || " (include "operator.changedFields" (list "?continuous.?encryptionKeySecret" "?destination.?encryptionKeySecret")))
  "pods" (print (include "operator.destinationPods" "?destination") " || " (include "operator.changedFields" (list "?podTemplate.?labels" "?podTemplate.?annotations")))
) }}
{{- include "operator.references" (dict
  "root" .
  "resources" (list "mainstayusers")
  "secrets" (include "operator.changedFields" (list "?password.?secret" "?password.?secretName"))
) }}
{{- /*
A person who changes a key set decides what its user writes, and what a template does with a Secret. So these rules also apply if
the references themselves have not changed.
*/}}
{{- include "operator.references" (dict
  "root" .
  "resources" (list "mainstaykeysets")
  "secrets" (print "object.spec.?user.hasValue() || " (include "operator.keySources" "secret"))
  "refersTo" "a user or to a Secret"
  "configMaps" (include "operator.keySources" "configMap")
) }}
{{- end }}
