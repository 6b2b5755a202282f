{{- $usesVolume := empty (.Values.bucket).url }}
{{- $claim := $usesVolume | ternary (include "mainstay.backupClaim" .) "" }}
{{- $volumes := $usesVolume | ternary (list "pod") (list "pod" "bucket") }}
{{- if include "mainstay.hasBackups" . }}
---
{{- /* Never runs by itself. A person makes a Job from it, to list and fetch backups. */}}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "mainstay.metadata" (list . "-files" "backup" dict) | nindent 2 }}
spec:
  schedule: "@yearly"
  suspend: true
  jobTemplate:
    metadata:
      labels:
        {{- include "mainstay.labels" (list . "backup" dict) | nindent 8 }}
    spec:
      ttlSecondsAfterFinished: 0
      {{- include "mainstay.job" (dict "root" . "component" "files" "args" (list "pod" "files" "wait") "volumes" $volumes "claims" (compact (list $claim))) | nindent 6 }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $args := list "pod" "backup" (include "mainstay.backupFolder" .) (printf "--keep=%d" (int .Values.backup.keep)) }}
{{- $job := include "mainstay.job" (dict "root" . "component" "backup" "args" $args "volumes" (concat $volumes (list "root" "server-tls")) "claims" (compact (list $claim))) }}
{{- $job = printf "activeDeadlineSeconds: %d\n%s" (int .Values.backup.timeoutSeconds) $job }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "mainstay.metadata" (list . "-backup" "backup" dict) | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  timeZone: Etc/UTC
  # A Job with a pod on a lost node stays active, so Forbid would end all backups. Replace would stop each slow backup.
  concurrencyPolicy: Allow
  successfulJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels:
        {{- include "mainstay.labels" (list . "backup" dict) | nindent 8 }}
    spec:
      {{- $job | nindent 6 }}
{{- if and $usesVolume (not .Values.backup.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "mainstay.metadata" (list . "-backups" "backup" dict (merge (include "mainstay.kept" . | fromYaml) (default dict .Values.backup.annotations))) | nindent 2 }}
spec:
  {{- include "mainstay.claim" (list . .Values.backup) | nindent 2 }}
{{- /* On another node, a backup that waits for the cluster would keep the volume from the Job that starts the cluster. */}}
{{- $isUsed := and (include "mainstay.initSuffix" .) (has $claim (include "mainstay.initClaims" . | fromJsonArray)) }}
{{- if not (or $isUsed (eq (dig "status" "phase" "" (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim)) "Bound")) }}
---
{{- /* Most volumes are created only for a pod. Without this first backup, `helm --wait` would wait for the schedule. */}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "mainstay.metadata" (list . (printf "-backup-%s" (print $job .Release.Revision | sha256sum | trunc 8)) "backup" dict (include "mainstay.replaced" . | fromYaml)) | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
