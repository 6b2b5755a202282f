{{- /* The file that `mainstay pod` reads. It is not part of the pod template, so more members restart no member. */}}
{{- $members := list }}
{{- range until (int .Values.replicaCount) }}
{{- $name := printf "%s-%d" (include "mainstay.fullname" $) . }}
{{- $host := printf "%s.%s" $name (include "mainstay.memberDomain" $) }}
{{- $url := printf "%s://%s:2380" (ternary "https" "http" $.Values.tls.peer.enabled) $host }}
{{- $members = append $members (dict "name" $name "host" $host "peerUrl" $url "setupPort" 2382) }}
{{- end }}
{{- $config := dict "members" $members "volume" "/var/lib/mainstay" "endpoint" (include "mainstay.endpoint" .) }}
{{- $_ := set $config "backups" (include "mainstay.backupFolder" .) }}
{{- $_ = set $config "hasBackups" (not (empty (include "mainstay.hasBackups" .))) }}
{{- $_ = set $config "ownsBackups" (not (or .Values.backup.existingClaim .Values.restore.existingClaim)) }}
{{- if .Values.auth.enabled }}
{{- $_ := set $config "rootPasswordFile" "/etc/mainstay/root/password" }}
{{- end }}
{{- if include "mainstay.hasClientTls" . }}
{{- $_ := set $config "clientTls" "/etc/mainstay/server-tls" }}
{{- $_ = set $config "needsClientCertificate" .Values.tls.client.requireCertificate }}
{{- end }}
{{- if .Values.tls.peer.enabled }}
{{- $_ := set $config "peerTls" "/etc/mainstay/peer-tls" }}
{{- end }}
{{- /* The next revision reads these. On the StatefulSet, they would conflict with a tool that has created it again. The list of members lives as long as the claims. */}}
{{- $initSuffix := include "mainstay.initSuffix" . }}
{{- $annotations := dict "mainstay.dev/init-job" (empty $initSuffix | ternary "" (print (include "mainstay.fullname" .) $initSuffix)) }}
{{- $_ = set $annotations "mainstay.dev/restore" (include "mainstay.restoreSource" .) }}
{{- if include "mainstay.hasLookup" . }}
{{- $_ := set $annotations "mainstay.dev/earlier" (include "mainstay.earlier" .) }}
{{- $_ = set $annotations "helm.sh/resource-policy" "keep" }}
{{- else if include "mainstay.hookHasRole" . }}
{{- /* Argo CD starts no sync for a change of the hook alone. */}}
{{- $_ := merge $annotations (include "mainstay.kept" . | fromYaml) (dict "mainstay.dev/hook" (include "mainstay.sync" . | sha256sum | trunc 16)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "mainstay.metadata" (list . "-pod" "config" dict $annotations) | nindent 2 }}
data:
  config.json: |
    {{- toPrettyJson $config | nindent 4 }}
