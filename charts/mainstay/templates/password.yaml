{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) (not (has "root" (include "mainstay.hookSecrets" . | fromJsonArray))) }}
{{- $name := include "mainstay.passwordSecret" . }}
{{- $stored := dig "data" "password" "" (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- $given := b64enc .Values.auth.rootPassword }}
{{- if and $stored $given (ne $stored $given) }}
{{- fail (printf "auth.rootPassword differs from the Secret %s, and the chart does not change the password of a cluster. See docs/reference/kubernetes.md#chart-upgrades, or delete the Secret if its cluster is gone" $name) }}
{{- end }}
{{- /* The volumes outlive the release, and are useless without the password. */}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "mainstay.metadata" (list . "-root" "config" dict (include "mainstay.kept" . | fromYaml)) | nindent 2 }}
# Without lookup, each run of the chart has another random password. It must not replace the one that the cluster has.
immutable: true
data:
  password: {{ coalesce $stored $given (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
