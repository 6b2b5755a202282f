{{- /* Not a hook: Helm runs a hook after it has waited for the members, and they wait for this Job. */}}
{{- with include "mainstay.initSuffix" . }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "mainstay.metadata" (list $ . "init" dict (include "mainstay.replaced" $ | fromYaml)) | nindent 2 }}
spec:
  {{- include "mainstay.initJob" $ | nindent 2 }}
{{- end }}
