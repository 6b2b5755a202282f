{{- if .Values.backup.enabled }}
{{- $claim := include "mainstay.backupClaim" . }}
{{- $args := list "pod" "backup" "/backups" (printf "--keep=%d" (int .Values.backup.keep)) }}
{{- $job := include "mainstay.job" (dict "root" . "component" "backup" "args" $args "volumes" (list "pod" "root" "server-tls") "claim" $claim) }}
{{- $job = printf "activeDeadlineSeconds: %d\n%s" (int .Values.backup.timeoutSeconds) $job }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "mainstay.metadata" (list . "-backup" "backup" dict) | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels:
        {{- include "mainstay.labels" (list . "backup" dict) | nindent 8 }}
    spec:
      {{- $job | nindent 6 }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "mainstay.metadata" (list . "-backups" "backup" dict) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  {{- include "mainstay.claim" (list . .Values.backup) | nindent 2 }}
{{- /* On another node, a backup that waits for the cluster would keep the volume from the Job that starts the cluster. */}}
{{- $isUsed := and (include "mainstay.initSuffix" .) (eq $claim (include "mainstay.initClaim" .)) }}
{{- if not (or $isUsed (eq (dig "status" "phase" "" (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim)) "Bound")) }}
---
{{- /* Most volumes are created only for a pod. Without this first backup, `helm --wait` would wait for the schedule. */}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "mainstay.metadata" (list . (printf "-backup-%s" (print $job .Release.Revision | sha256sum | trunc 8)) "backup" dict) | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
