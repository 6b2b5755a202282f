{{- include "mainstay.checkChanges" . }}
{{- $name := include "mainstay.fullname" . }}
{{- $pod := include "mainstay.memberPod" . | trim }}
{{- /* The first annotation marks the StatefulSet of this chart. */}}
{{- $annotations := dict "mainstay.dev/init-job" "" "mainstay.dev/pod" (include "mainstay.podHash" .) }}
{{- /* Kubernetes refuses OnDelete while rollingUpdate is set, and a server-side apply removes only a field that it has set. */}}
{{- $isRolling := ne (default "" (.Values.updateStrategy).type) "OnDelete" }}
{{- $strategy := $isRolling | ternary (dict "type" "RollingUpdate" "rollingUpdate" (dict "partition" (default 0 ((.Values.updateStrategy).rollingUpdate).partition))) (dict "type" "OnDelete" "rollingUpdate" nil) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "mainstay.metadata" (list . "" "member" dict $annotations) | nindent 2 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # No member is ready without a quorum, so all must start at once.
  podManagementPolicy: Parallel
  updateStrategy: {{ toJson $strategy }}
  selector:
    matchLabels:
      {{- include "mainstay.members" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  {{- if include "mainstay.hasVolumes" . }}
  volumeClaimTemplates:
    - {{ include "mainstay.memberClaim" . | indent 6 | trim }}
  {{- else if or .Values.backup.enabled (.Values.continuousBackup).enabled }}
  {{- fail "persistence.enabled=false is for tests: such a cluster starts empty by itself, so it cannot have backups" }}
  {{- end }}
