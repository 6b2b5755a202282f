{{- include "mainstay.checkChanges" . }}
{{- $name := include "mainstay.fullname" . }}
{{- $initSuffix := include "mainstay.initSuffix" . }}
{{- $pod := include "mainstay.memberPod" . | trim }}
{{- $annotations := dict "mainstay.dev/init-job" (empty $initSuffix | ternary "" (print $name $initSuffix)) }}
{{- $_ := set $annotations "mainstay.dev/pod" (include "mainstay.podHash" .) }}
{{- $_ = set $annotations "mainstay.dev/restore" (include "mainstay.restoreSource" .) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "mainstay.metadata" (list . "" "member" dict $annotations) | nindent 2 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # No member is ready without a quorum, so all must start at once.
  podManagementPolicy: Parallel
  {{- with .Values.updateStrategy }}
  updateStrategy: {{ toJson . }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "mainstay.members" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  {{- if include "mainstay.hasVolumes" . }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        # Not `data`: a release that had a chart of etcd before keeps its old volumes unchanged.
        name: member
        annotations:
          {{- merge (dict "mainstay.dev/fixed" (include "mainstay.fixed" .)) (default dict .Values.persistence.annotations) | toYaml | nindent 10 }}
      spec:
        {{- include "mainstay.claim" (list . .Values.persistence) | nindent 8 }}
  {{- else if or .Values.backup.enabled (.Values.continuousBackup).enabled }}
  {{- fail "persistence.enabled=false is for tests: such a cluster starts empty by itself, so it cannot have backups" }}
  {{- end }}
