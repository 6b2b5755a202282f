{{- if and .Values.monitoring.rules.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule") }}
{{- $page := "https://github.com/mainstay/mainstay/blob/main/deploy/monitoring/runbook.md" }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labelsWith" (list . .Values.monitoring.rules.labels) | nindent 4 }}
spec:
  {{- include "operator.withClusterLabel" (list . "files/alerts.yaml") | replace $page .Values.monitoring.rules.runbook | nindent 2 }}
{{- end }}
