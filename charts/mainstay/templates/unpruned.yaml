{{- /*
Stand-ins for the Secrets that the hook creates, or that an earlier revision has generated and the values now name. Argo CD
neither applies nor prunes them. Kubernetes refuses such a Secret without data.
*/}}
{{- if include "mainstay.isArgoCd" . }}
{{- $name := include "mainstay.fullname" . }}
{{- $kept := include "mainstay.hookSecrets" . | fromJsonArray }}
{{- if eq .Values.tls.peer.existingSecret (print $name "-peer-tls") }}{{ $kept = append $kept "peer-tls" }}{{ end }}
{{- if eq .Values.tls.client.existingSecret (print $name "-server-tls") }}{{ $kept = concat $kept (list "ca" "server-tls" "client-tls") }}{{ end }}
{{- range $kept }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "mainstay.metadata" (list $ (print "-" .) "config" dict (dict "argocd.argoproj.io/hook" "Skip")) | nindent 2 }}
type: kubernetes.io/tls
{{- end }}
{{- end }}
