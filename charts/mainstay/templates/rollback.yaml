{{- /* Hooks that make a rollback to this revision safe. Tools without lookup would apply them like other objects. */}}
{{- if include "mainstay.hasLookup" . }}
{{- /* A rollback does not change a hook. So the Job of an earlier revision sees that it is outdated. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "mainstay.metadata" (list . "-revision" "config" dict (dict "helm.sh/hook" "pre-install,pre-upgrade")) | nindent 2 }}
data:
  last: {{ quote .Release.Revision }}
{{- if not (include "mainstay.hasOldImage" .) }}
---
{{- $args := list "pod" "shrink" (int .Values.replicaCount | toString) }}
{{- $job := include "mainstay.job" (dict "root" . "component" "rollback" "args" $args "volumes" (list "pod" "root" "server-tls" "peer-tls")) | fromYaml }}
{{- /* A later revision may have deleted them. They are needed only if it has more members. */}}
{{- range $job.template.spec.volumes }}
{{- $_ := set (or .secret .configMap) "optional" true }}
{{- end }}
{{- $hook := dict "helm.sh/hook" "pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "mainstay.metadata" (list . "-rollback" "rollback" dict $hook) | nindent 2 }}
spec:
  activeDeadlineSeconds: 240
  {{- toYaml $job | nindent 2 }}
{{- end }}
{{- end }}
