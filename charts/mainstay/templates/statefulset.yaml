{{- include "mainstay.checkChanges" . }}
{{- $name := include "mainstay.fullname" . }}
{{- $initSuffix := include "mainstay.initSuffix" . }}
{{- $pod := include "mainstay.memberPod" . | trim }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "mainstay.metadata" (list . "" "member" dict) | nindent 2 }}
  annotations:
    mainstay.dev/init-job: {{ empty $initSuffix | ternary "" (print $name $initSuffix) | quote }}
    mainstay.dev/pod: {{ include "mainstay.podHash" . | quote }}
    mainstay.dev/restore: {{ include "mainstay.restoreSource" . | quote }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # No member is ready without a quorum, so all must start at once.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "mainstay.members" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        # Not `data`: a release that had a chart of etcd before keeps its old volumes unchanged.
        name: member
        annotations:
          mainstay.dev/fixed: {{ include "mainstay.fixed" . | quote }}
      spec:
        {{- include "mainstay.claim" (list . .Values.persistence) | nindent 8 }}
