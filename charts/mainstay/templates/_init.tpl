{{- /* The Job that starts a cluster, and when it may run. */ -}}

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

{{- /*
Takes the root and the StatefulSet. Not empty if the missing Job has never started a cluster: all revisions have
failed, and the first member still has the volume with which it was created. The new Job then finds out whether that is empty.
*/ -}}
{{- define "mainstay.hasNeverStarted" -}}
{{- $release := (first .).Release -}}
{{- $set := last . -}}
{{- $record := dict -}}
{{- $haveFailed := true -}}
{{- range untilStep (sub $release.Revision 1 | int) 0 -1 -}}
{{- if $haveFailed -}}
{{- $record = lookup "v1" "Secret" $release.Namespace (printf "sh.helm.release.v1.%s.v%d" $release.Name .) -}}
{{- $haveFailed = eq (dig "metadata" "labels" "status" "" $record) "failed" -}}
{{- end -}}
{{- end -}}
{{- if $haveFailed -}}
{{- with lookup "v1" "PersistentVolumeClaim" $release.Namespace (printf "member-%s-0" $set.metadata.name) -}}
{{- $format := "2006-01-02T15:04:05Z07:00" -}}
{{- $created := toDate $format $set.metadata.creationTimestamp | unixEpoch -}}
{{- $delay := sub (toDate $format .metadata.creationTimestamp | unixEpoch) $created -}}
{{- /* Objects that a tool has brought back are younger than the first failure. */ -}}
{{- $isOriginal := le (sub $created (dig "metadata" "labels" "modifiedAt" "0" $record)) 2 -}}
{{- if and $isOriginal (le $delay 10) (not .metadata.deletionTimestamp) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Not empty if a Job may start a cluster. The Job itself never changes a volume that has data. */ -}}
{{- define "mainstay.isNew" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "mainstay.fullname" .) -}}
{{- $source := include "mainstay.restoreSource" . -}}
{{- $lastJob := dig "metadata" "annotations" "mainstay.dev/init-job" "" $set -}}
{{- $isSameSource := eq $source (dig "metadata" "annotations" "mainstay.dev/restore" "" $set) -}}
{{- if not $set -}}
true
{{- else if dig "status" "readyReplicas" 0 $set -}}
{{- else if or .Values.init.again (and $source (not $isSameSource)) -}}
true
{{- else if and $lastJob (or $isSameSource .Values.init.ignoreBackups) -}}
{{- with lookup "batch/v1" "Job" .Release.Namespace $lastJob -}}
{{- if not (dig "status" "succeeded" 0 .) }}true{{ end -}}
{{- else -}}
{{- include "mainstay.hasNeverStarted" (list . $set) -}}
{{- end -}}
{{- end -}}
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
{{- $claims = compact $claims | uniq -}}
{{- if include "mainstay.hasOldImage" . }}{{ $claims = compact (list (first $claims)) }}{{ end -}}
{{- toJson $claims -}}
{{- end -}}

{{- define "mainstay.initJob" -}}
{{- $restore := .Values.restore -}}
{{- $claims := include "mainstay.initClaims" . | fromJsonArray -}}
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
{{- if ne $claim (include "mainstay.restoreClaim" $) }}{{ $args = append $args (print "--unless-backups-in=/backups" (default "" $index)) }}{{ end -}}
{{- end -}}
{{- /* Another source can be left from a move, after which the cluster has saved backups of its own. */ -}}
{{- $isFromOther := and (include "mainstay.restoreSource" .) (not (hasPrefix (print $folder "/") $url)) -}}
{{- if and (or $isFromOther (not (include "mainstay.restoreSource" .))) (not .Values.init.ignoreBackups) -}}
{{- with $folder }}{{ $args = concat $args (list (printf "--unless-backups-in=%s/backups" .) (printf "--unless-archive-in=%s/archive" .)) }}{{ end -}}
{{- end -}}
{{- if or $url $folder }}{{ $volumes = append $volumes "bucket" }}{{ end -}}
{{- if include "mainstay.hasLookup" . }}{{ $volumes = append $volumes "revision" }}{{ end -}}
{{- include "mainstay.job" (dict "root" . "component" "init" "args" $args "volumes" $volumes "claims" $claims) -}}
{{- end -}}

{{- /* The end of the Job's name, or nothing if there is no Job. A Job cannot be changed, so each change gives a new name. */ -}}
{{- define "mainstay.initSuffix" -}}
{{- $isWanted := or (and (or .Values.init.enabled .Values.init.again) (include "mainstay.hasVolumes" .)) (include "mainstay.restoreSource" .) -}}
{{- if and $isWanted (include "mainstay.isNew" .) -}}
-init-{{ print (include "mainstay.initJob" .) .Release.Revision (.Values.init.again | empty | ternary "" "again") | sha256sum | trunc 8 }}
{{- end -}}
{{- end -}}
