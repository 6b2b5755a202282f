{{- $name := include "mainstay.fullname" . }}
{{- with .Values.monitoring.podMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "mainstay.metadata" (list $ "" "monitoring" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "mainstay.instance" $ | nindent 6 }}
  podMetricsEndpoints:
    {{- range $job, $port := dict "mainstay" "metrics" "mainstay-archive" "archive" }}
    - port: {{ $port }}
      path: /metrics
      interval: {{ $.Values.monitoring.podMonitor.interval }}
      relabelings:
        - targetLabel: job
          replacement: {{ $job }}
        - targetLabel: cluster
          replacement: {{ quote $name }}
    {{- end }}
{{- end }}
{{- end }}

{{- with $settings := .Values.monitoring.rules }}
{{- if .enabled }}
{{- /* The alerts for members and the archiver, limited to this cluster: each release has its own rules. */}}
{{- $own := printf `${0}, namespace=%q, cluster=%q` $.Release.Namespace $name }}
{{- $rules := list }}
{{- range ($.Files.Get "files/alerts.yaml" | fromYaml).groups }}
{{- if or (eq .name "mainstay-members") (and (eq .name "mainstay-archiver") ($.Values.continuousBackup).enabled) }}
{{- range .rules }}
{{- $_ := set . "expr" (regexReplaceAll `job="mainstay(-archive)?"` .expr $own) }}
{{- if $settings.runbook }}
{{- $_ = set .annotations "runbook_url" (printf "%s#%s" $settings.runbook (lower .alert)) }}
{{- end }}
{{- $rules = append $rules . }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "mainstay.metadata" (list $ "" "monitoring" .labels) | nindent 2 }}
spec:
  groups:
    - name: mainstay-members
      rules:
        {{- toYaml $rules | nindent 8 }}
    {{- if $.Values.backup.enabled }}
    {{- $job := printf `{namespace=%q, cronjob="%s-backup"}` $.Release.Namespace $name }}
    - name: mainstay-backups
      rules:
        - alert: MainstayCronBackupOld
          expr: {{ printf "time() - (kube_cronjob_status_last_successful_time%s or kube_cronjob_created%s) > %d" $job $job (int .backupMaxAgeSeconds) | quote }}
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: No recent backup of {{ $.Release.Namespace }}/{{ $name }} has succeeded.
            description: Read the log of the last Job of the CronJob {{ $name }}-backup. The usual causes are a full volume and a changed password.
    {{- end }}
{{- end }}
{{- end }}
