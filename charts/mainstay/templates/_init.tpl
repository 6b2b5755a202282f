{{- /* The Job that starts a cluster. `mainstay pod init` decides whether it may. */ -}}

{{- /* The URL of the backup or of the archive to restore. Empty for a file on a volume. */ -}}
{{- define "mainstay.restoreUrl" -}}
{{- $restore := .Values.restore -}}
{{- $folder := include "mainstay.bucketFolder" . -}}
{{- if and (or $restore.time $restore.from) (not $folder) -}}
{{- fail "restore.time and restore.from need bucket.url" -}}
{{- else if and $restore.time $restore.file -}}
{{- fail "Set only one of restore.file and restore.time" -}}
{{- else if and $restore.file $restore.extraArgs -}}
{{- fail "restore.extraArgs is only for restore.time" -}}
{{- else if and $restore.from (not (or $restore.time $restore.file)) -}}
{{- fail "restore.from needs restore.file or restore.time" -}}
{{- else if contains "://" (default "" $restore.from) -}}
{{- $folder = trimSuffix "/" $restore.from -}}
{{- else if $restore.from -}}
{{- $folder = printf "%s/%s" (trimSuffix "/" .Values.bucket.url) $restore.from -}}
{{- end -}}
{{- if $restore.time -}}
{{ $folder }}/archive
{{- else if contains "://" $restore.file -}}
{{ $restore.file }}
{{- else if and $restore.file $folder (not $restore.existingClaim) -}}
{{ $folder }}/backups/{{ $restore.file }}
{{- end -}}
{{- end -}}

{{- define "mainstay.restoreSource" -}}
{{- $url := include "mainstay.restoreUrl" . -}}
{{- if $url -}}
{{ $url }}{{ with .Values.restore.time }} at {{ . }}{{ end }}
{{- else if .Values.restore.file -}}
{{ default (include "mainstay.backupClaim" .) .Values.restore.existingClaim }}:{{ .Values.restore.file }}
{{- end -}}
{{- end -}}

{{- /* What Helm sees of the earlier revisions, as the JSON of `Earlier` in pod/request.rs. A missing Job may have succeeded. */ -}}
{{- define "mainstay.earlier" -}}
{{- $name := include "mainstay.fullname" . -}}
{{- $earlier := dict -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- /* Older charts have these annotations on the StatefulSet. */ -}}
{{- $last := merge dict (dig "metadata" "annotations" dict (lookup "v1" "ConfigMap" $.Release.Namespace (print $name "-pod"))) (default dict .metadata.annotations) -}}
{{- $earlier = set (get $last "mainstay.dev/earlier" | default "{}" | fromJson) "restore" (get $last "mainstay.dev/restore") -}}
{{- $job := and (get $last "mainstay.dev/init-job") (lookup "batch/v1" "Job" $.Release.Namespace (get $last "mainstay.dev/init-job")) -}}
{{- if or (dig "status" "readyReplicas" 0 .) (not $job) (dig "status" "succeeded" 0 $job) -}}
{{- $_ := set $earlier "finished" $earlier.restore -}}
{{- end -}}
{{- end -}}
{{- toJson $earlier -}}
{{- end -}}

{{- /* The variables from which the Job decides. */ -}}
{{- define "mainstay.initVariables" -}}
{{- $request := dict "restore" (include "mainstay.restoreSource" .) "again" (not (empty .Values.init.again)) "ignoreBackups" (not (empty .Values.init.ignoreBackups)) -}}
{{- if include "mainstay.hasLookup" . -}}
{{- $_ := set $request "revision" .Release.Revision }}
- {name: MAINSTAY_EARLIER, value: {{ include "mainstay.earlier" . | replace "$" "$$" | toJson }}}
{{- else if include "mainstay.hookHasRole" . }}
{{- $_ := set $request "recordIn" (include "mainstay.fullname" .) }}
- {name: MAINSTAY_EARLIER, valueFrom: {configMapKeyRef: {name: {{ include "mainstay.fullname" . }}-earlier, key: earlier, optional: true}}}
{{- end }}
- {name: MAINSTAY_REQUEST, value: {{ toJson $request | replace "$" "$$" | toJson }}}
{{- end -}}

{{- /* The claim of the backup to restore. */ -}}
{{- define "mainstay.restoreClaim" -}}
{{- if and .Values.restore.file (not (include "mainstay.restoreUrl" .)) -}}
{{- default (include "mainstay.backupClaim" .) .Values.restore.existingClaim -}}
{{- end -}}
{{- end -}}

{{- /* The claims that the Job reads, as JSON: that of the backup to restore, and then those whose backups forbid this start. */ -}}
{{- define "mainstay.initClaims" -}}
{{- $claims := list (include "mainstay.restoreClaim" .) -}}
{{- $source := include "mainstay.restoreSource" . -}}
{{- $folder := include "mainstay.bucketFolder" . -}}
{{- if not (or .Values.init.ignoreBackups (and $source $folder)) -}}
{{- $own := include "mainstay.backupClaim" . -}}
{{- if or (and .Values.backup.enabled (not $folder)) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $own) -}}
{{- $claims = append $claims $own -}}
{{- end -}}
{{- $named := .Values.restore.existingClaim -}}
{{- if and $named (not $source) (or (not (include "mainstay.hasLookup" .)) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $named)) -}}
{{- $claims = append $claims $named -}}
{{- end -}}
{{- end -}}
{{- compact $claims | uniq | toJson -}}
{{- end -}}

{{- /*
Takes the root and the list of mainstay.initClaims. Returns those that one pod can mount, as JSON. A new volume is created where
its first pod runs. Volumes that were created for different nodes may be in different zones, and the pod would never start.
*/ -}}
{{- define "mainstay.mountableClaims" -}}
{{- $claims := last . -}}
{{- $nodes := list -}}
{{- range $claims -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" (first $).Release.Namespace . -}}
{{- if eq (dig "status" "phase" "" $claim) "Bound" -}}
{{- $nodes = append $nodes (dig "metadata" "annotations" "volume.kubernetes.io/selected-node" (print "unknown/" .) $claim) -}}
{{- end -}}
{{- end -}}
{{- if gt (len (uniq $nodes)) 1 }}{{ $claims = list (first $claims) }}{{ end -}}
{{- toJson $claims -}}
{{- end -}}

{{- define "mainstay.initJob" -}}
{{- $restore := .Values.restore -}}
{{- $claims := include "mainstay.initClaims" . | fromJsonArray -}}
{{- $mounted := include "mainstay.mountableClaims" (list . $claims) | fromJsonArray -}}
{{- $url := include "mainstay.restoreUrl" . -}}
{{- $folder := include "mainstay.bucketFolder" . -}}
{{- $args := list "pod" "init" -}}
{{- $volumes := list "pod" "root" "server-tls" "peer-tls" -}}
{{- if $restore.time -}}
{{- $args = concat $args (list (print "--archive=" $url)) (default list $restore.extraArgs) -}}
{{- if ne $restore.time "latest" }}{{ $args = append $args (print "--time=" $restore.time) }}{{ end -}}
{{- if (.Values.continuousBackup).encryptionKeySecret }}{{ $args = append $args "--encryption-key-file=/etc/mainstay/archive-key/key" }}{{ end -}}
{{- $volumes = append $volumes "archive-key" -}}
{{- else if $restore.file -}}
{{- $args = append $args (print "--restore=" (default (print "/backups/" $restore.file) $url)) -}}
{{- if .Values.init.ignoreBackups }}{{ $args = append $args "--ignore-later-backups" }}{{ end -}}
{{- end -}}
{{- range $index, $claim := $claims -}}
{{- /* The Job refuses for backups that it cannot read, and names the consent. */ -}}
{{- $dir := has $claim $mounted | ternary (print "/backups" (default "" $index)) (print "/claim-of-another-node/" $claim) -}}
{{- if ne $claim (include "mainstay.restoreClaim" $) }}{{ $args = append $args (print "--unless-backups-in=" $dir) }}{{ end -}}
{{- end -}}
{{- /* Another source can be left from a move, after which the cluster has saved backups of its own. */ -}}
{{- $isFromOther := and (include "mainstay.restoreSource" .) (not (hasPrefix (print $folder "/") $url)) -}}
{{- if and (or $isFromOther (not (include "mainstay.restoreSource" .))) (not .Values.init.ignoreBackups) -}}
{{- with $folder }}{{ $args = concat $args (list (printf "--unless-backups-in=%s/backups" .) (printf "--unless-archive-in=%s/archive" .)) }}{{ end -}}
{{- end -}}
{{- if or $url $folder }}{{ $volumes = append $volumes "bucket" }}{{ end -}}
{{- if include "mainstay.hasLookup" . }}{{ $volumes = append $volumes "revision" }}{{ end -}}
{{- $job := include "mainstay.job" (dict "root" . "component" "init" "args" $args "volumes" $volumes "claims" $mounted "env" (include "mainstay.initVariables" .)) | fromYaml -}}
{{- $_ := set $job.template.spec "automountServiceAccountToken" (not (empty (include "mainstay.hookHasRole" .))) -}}
{{- toYaml $job -}}
{{- end -}}

{{- /* The end of the Job's name, or nothing if there is no Job. A Job cannot be changed, so each change gives a new name. */ -}}
{{- define "mainstay.initSuffix" -}}
{{- $isWanted := or (and (or .Values.init.enabled .Values.init.again) (include "mainstay.hasVolumes" .)) (include "mainstay.restoreSource" .) -}}
{{- $isServing := dig "status" "readyReplicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "mainstay.fullname" .)) -}}
{{- if and $isWanted (not $isServing) -}}
-init-{{ include "mainstay.initJob" . | sha256sum | trunc 8 }}
{{- end -}}
{{- end -}}
