{{- if .Values.monitoring.dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "operator.fullname" . }}-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labelsWith" (list . .Values.monitoring.dashboard.labels) | nindent 4 }}
  {{- with .Values.monitoring.dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  mainstay.json: |
    {{- include "operator.withClusterLabel" (list . "files/dashboard.json") | nindent 4 }}
{{- end }}
