{{- if (.Values.continuousBackup).enabled }}
{{- $values := .Values.continuousBackup }}
{{- $folder := required "continuousBackup.enabled needs bucket.url" (include "mainstay.bucketFolder" .) }}
{{- $args := list "archive" "run" (printf "--dir=%s/archive" $folder) (print "--endpoints=" (include "mainstay.endpoint" .)) }}
{{- $args = concat $args (list "--scratch-dir=/tmp" "--listen=0.0.0.0:2381" (print "--retention=" (default "7d" $values.retention))) }}
{{- if .Values.auth.enabled }}
{{- $args = concat $args (list "--user=root" "--password-file=/etc/mainstay/root/password") }}
{{- end }}
{{- if include "mainstay.hasClientTls" . }}
{{- $args = append $args "--cacert=/etc/mainstay/server-tls/ca.crt" }}
{{- end }}
{{- if .Values.tls.client.requireCertificate }}
{{- $args = concat $args (list "--cert=/etc/mainstay/server-tls/tls.crt" "--key=/etc/mainstay/server-tls/tls.key") }}
{{- end }}
{{- if $values.encryptionKeySecret }}
{{- $args = append $args "--encryption-key-file=/etc/mainstay/archive-key/key" }}
{{- end }}
{{- $pod := include "mainstay.commandPod" (dict "root" . "component" "archiver" "args" $args "volumes" (list "root" "server-tls" "bucket" "archive-key")) | fromYaml }}
{{- $_ := mergeOverwrite $pod.spec (dict "restartPolicy" "Always" "terminationGracePeriodSeconds" 60) }}
{{- /* Without it, the cluster autoscaler keeps the node of a pod that has an emptyDir. */}}
{{- $_ = merge $pod.metadata (dict "annotations" (dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "scratch")) }}
{{- $container := first $pod.spec.containers }}
{{- $_ = set $container "resources" (default .Values.resources $values.resources) }}
{{- $_ = set $container "ports" (list (dict "name" "archive" "containerPort" 2381)) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "mainstay.metadata" (list . "-archiver" "archiver" dict) | nindent 2 }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "mainstay.instance" . | nindent 6 }}
      app.kubernetes.io/component: archiver
  template:
    {{- toYaml $pod | nindent 4 }}
{{- end }}
