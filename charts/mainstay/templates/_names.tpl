{{- /* Names and labels. A parent chart can use the templates of this file, with .Subcharts.NAME as their argument. */ -}}

{{- define "mainstay.name" -}}
{{- regexReplaceAll "[^a-z0-9]+" (default .Chart.Name .Values.nameOverride | lower) "-" | trunc 63 | trimAll "-" -}}
{{- end -}}

{{- /*
The name of the StatefulSet and of the Service for clients. It has at most 45 characters, because the name of a CronJob
has at most 52. A longer name ends with its hash, so that two long names stay different.
*/ -}}
{{- define "mainstay.fullname" -}}
{{- $name := include "mainstay.name" . -}}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{- $full = default $full .Values.fullnameOverride -}}
{{- if or (gt (len $full) 45) (not (regexMatch "^[a-z][-a-z0-9]*$" $full)) -}}
{{- $valid := regexReplaceAll "^[^a-z]+" (replace "." "-" $full) "" | default "db" -}}
{{- $full = printf "%s-%s" ($valid | trunc 36 | trimAll "-") (sha256sum $full | trunc 8) -}}
{{- end -}}
{{- $full -}}
{{- end -}}

{{- /* The URL for clients. */ -}}
{{- define "mainstay.endpoint" -}}
{{ include "mainstay.scheme" . }}://{{ include "mainstay.fullname" . }}.{{ .Release.Namespace }}.svc:{{ int .Values.service.port }}
{{- end -}}

{{- /* The DNS name of a member is the name of its pod in this domain. */ -}}
{{- define "mainstay.memberDomain" -}}
{{ include "mainstay.fullname" . }}-headless.{{ .Release.Namespace }}.svc
{{- end -}}

{{- /* The Secret with the password of root, and its key. */ -}}
{{- define "mainstay.passwordSecret" -}}
{{- default (printf "%s-root" (include "mainstay.fullname" .)) .Values.auth.existingSecret -}}
{{- end -}}

{{- define "mainstay.passwordKey" -}}
{{- empty .Values.auth.existingSecret | ternary "password" .Values.auth.existingSecretPasswordKey -}}
{{- end -}}

{{- define "mainstay.backupClaim" -}}
{{- default (printf "%s-backups" (include "mainstay.fullname" .)) .Values.backup.existingClaim -}}
{{- end -}}

{{- /* Selects all pods of this cluster. */ -}}
{{- define "mainstay.instance" -}}
app.kubernetes.io/name: {{ include "mainstay.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- /* Selects the members and their volumes. */ -}}
{{- define "mainstay.members" -}}
{{ include "mainstay.instance" . }}
app.kubernetes.io/component: member
{{- end -}}

{{- /* Takes the root, a component, and more labels. Labels from values cannot replace those that selectors use. */ -}}
{{- define "mainstay.labels" -}}
{{- $root := first . -}}
{{- $own := include "mainstay.instance" $root | fromYaml -}}
{{- $_ := set $own "app.kubernetes.io/component" (index . 1) -}}
{{- $_ = set $own "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- toYaml (merge $own (last .) $root.Values.commonLabels) -}}
{{- end -}}

{{- /* Takes the root, the suffix of the name, a component, more labels, and optionally annotations. */ -}}
{{- define "mainstay.metadata" -}}
{{- $root := first . -}}
name: {{ printf "%s%s" (include "mainstay.fullname" $root) (index . 1) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "mainstay.labels" (list $root (index . 2) (index . 3)) | nindent 2 }}
{{- with merge dict (slice . 4 | first | default dict) (default dict $root.Values.commonAnnotations) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* Annotations of an object that outlives the release. */ -}}
{{- define "mainstay.kept" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
{{ include "mainstay.replaced" . }}
{{- end -}}

{{- /* Annotations of an object that a later revision may not have. Argo CD stays in sync even if it does not prune it. */ -}}
{{- define "mainstay.replaced" -}}
argocd.argoproj.io/compare-options: IgnoreExtraneous
{{- end -}}

{{- /* The folder of this cluster in the bucket, or nothing. So a second release with the same values has another one. */ -}}
{{- define "mainstay.bucketFolder" -}}
{{- with (.Values.bucket).url }}{{ trimSuffix "/" . }}/{{ $.Release.Namespace }}/{{ include "mainstay.fullname" $ }}{{ end -}}
{{- end -}}

{{- define "mainstay.backupFolder" -}}
{{ include "mainstay.bucketFolder" . }}/backups
{{- end -}}

{{- /* `helm upgrade --reuse-values` leaves out the defaults of newer values, so each of them can be missing. */ -}}
{{- define "mainstay.hasVolumes" -}}
{{- if dig "enabled" true .Values.persistence }}true{{ end -}}
{{- end -}}
