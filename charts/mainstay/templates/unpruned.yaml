{{- /*
Argo CD would prune the Secrets of the chart 0.2 once the values name them. It neither applies nor prunes these stand-ins.
Unlike plain `helm template`, it tells the chart the kinds of its cluster. Kubernetes refuses such a Secret without data.
*/}}
{{- if and (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") (not (include "mainstay.hasLookup" .)) }}
{{- $name := include "mainstay.fullname" . }}
{{- $kept := list }}
{{- if eq .Values.tls.peer.existingSecret (print $name "-peer-tls") }}{{ $kept = list "-peer-tls" }}{{ end }}
{{- if eq .Values.tls.client.existingSecret (print $name "-server-tls") }}{{ $kept = concat $kept (list "-ca" "-server-tls" "-client-tls") }}{{ end }}
{{- range $kept }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "mainstay.metadata" (list $ . "config" dict (dict "argocd.argoproj.io/hook" "Skip")) | nindent 2 }}
type: kubernetes.io/tls
{{- end }}
{{- end }}
