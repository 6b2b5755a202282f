{{- /*
What depends on the objects that exist already. Without an API server, as in `helm template`, lookup finds nothing, so
every run looks like the first installation.
*/ -}}

{{- /* Settings that are part of the data. The claim template has them, so Kubernetes refuses a change even without lookup. */ -}}
{{- define "mainstay.fixed" -}}
auth.enabled={{ .Values.auth.enabled }}, tls.peer.enabled={{ .Values.tls.peer.enabled }}
{{- end -}}

{{- define "mainstay.restoreSource" -}}
{{- with .Values.restore.file -}}
{{ default (include "mainstay.backupClaim" $) $.Values.restore.existingClaim }}:{{ . }}
{{- end -}}
{{- end -}}

{{- /*
Not empty if there is no StatefulSet, or if its first Job has not succeeded and no member is ready. Only then may a Job
start a cluster.
*/ -}}
{{- define "mainstay.isNew" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "mainstay.fullname" .) -}}
{{- $ready := dig "status" "readyReplicas" 0 . -}}
{{- with dig "metadata" "annotations" "mainstay.dev/init-job" "" . -}}
{{- with lookup "batch/v1" "Job" $.Release.Namespace . -}}
{{- if not (or $ready (dig "status" "succeeded" 0 .)) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- else -}}
true
{{- end -}}
{{- end -}}

{{- /* The claim that the Job reads: that of the backup to restore, or else that whose backups forbid an empty start. */ -}}
{{- define "mainstay.initClaim" -}}
{{- $backups := include "mainstay.backupClaim" . -}}
{{- if .Values.restore.file -}}
{{- default $backups .Values.restore.existingClaim -}}
{{- else if not .Values.init.ignoreBackups -}}
{{- if or .Values.backup.enabled (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $backups) }}{{ $backups }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "mainstay.initJob" -}}
{{- $job := dict "root" . "component" "init" "args" (list "pod" "init") "volumes" (list "pod" "root" "server-tls" "peer-tls") -}}
{{- with include "mainstay.initClaim" . -}}
{{- $file := $.Values.restore.file -}}
{{- $_ := set $job "args" (append $job.args (empty $file | ternary "--unless-backups-in=/backups" (printf "--restore=/backups/%s" $file))) -}}
{{- $_ = set $job "claim" . -}}
{{- end -}}
{{- include "mainstay.job" $job -}}
{{- end -}}

{{- /* The end of the Job's name, or nothing if there is no Job. A Job cannot be changed, so each change gives a new name. */ -}}
{{- define "mainstay.initSuffix" -}}
{{- if and (or .Values.init.enabled .Values.restore.file) (include "mainstay.isNew" .) -}}
-init-{{ print (include "mainstay.initJob" .) .Release.Revision | sha256sum | trunc 8 }}
{{- end -}}
{{- end -}}

{{- /*
Kubernetes replaces the pod with the highest number even if others are down. If that pod is down itself, it waits for the
new one, so a wrong image can be corrected.
*/ -}}
{{- define "mainstay.checkRestart" -}}
{{- $root := index . 0 -}}
{{- $set := index . 1 -}}
{{- $count := int $set.spec.replicas -}}
{{- $ready := int (dig "status" "readyReplicas" 0 $set) -}}
{{- $isChanged := ne (include "mainstay.podHash" $root) (get $set.metadata.annotations "mainstay.dev/pod") -}}
{{- if and $isChanged (lt $ready $count) (eq $ready (int (add1 (div $count 2)))) (not $root.Values.allowOutage) -}}
{{- $last := printf "%s-%d" $set.metadata.name (sub $count 1) -}}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $root.Release.Namespace $last) -}}
{{- if and (eq .type "Ready") (eq .status "True") -}}
{{- fail (printf "Only %d of %d members are ready, so the restart of %s would end the quorum. Repair the others first, or set allowOutage for one upgrade" $ready $count $last) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Refuses values that do not fit the existing cluster, before Helm changes anything. */ -}}
{{- define "mainstay.checkChanges" -}}
{{- $name := include "mainstay.fullname" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $count := int .Values.replicaCount -}}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- $claims := list -}}
{{- if $set -}}
{{- $claims = dig "spec" "volumeClaimTemplates" list $set -}}
{{- if not (hasKey (dig "metadata" "annotations" dict $set) "mainstay.dev/init-job") -}}
{{- fail (printf "The StatefulSet %s is from another chart. To move its data, see docs/kubernetes/from-bitnami.md" $name) -}}
{{- end -}}
{{- if gt (int $set.spec.replicas) $count -}}
{{- fail (printf "replicaCount is %d, but %s has %d members. To remove members, see docs/kubernetes/chart.md" $count $name (int $set.spec.replicas)) -}}
{{- end -}}
{{- include "mainstay.checkRestart" (list . $set) -}}
{{- $source := include "mainstay.restoreSource" . -}}
{{- if and $source (ne $source (get $set.metadata.annotations "mainstay.dev/restore")) (not (include "mainstay.isNew" .)) -}}
{{- fail (printf "restore.file is only for a new cluster, and %s exists. To replace its data, see docs/kubernetes/chart.md" $name) -}}
{{- end -}}
{{- end -}}
{{- $hasVolume := false -}}
{{- range $ordinal := until 7 -}}
{{- with lookup "v1" "PersistentVolumeClaim" $namespace (printf "member-%s-%d" $name $ordinal) -}}
{{- if ge $ordinal $count -}}
{{- fail (printf "replicaCount is %d, but the volume %s exists. Raise replicaCount, or delete the volume if its member was removed" $count .metadata.name) -}}
{{- end -}}
{{- $claims = append $claims . -}}
{{- $hasVolume = true -}}
{{- end -}}
{{- end -}}
{{- /* The Job would fail on their data, and be tried again at each upgrade until the volumes are lost. */ -}}
{{- if and .Values.restore.file $hasVolume (not $set) -}}
{{- fail (printf "restore.file is only for a new cluster, and volumes of %s exist. Clear restore.file to keep their data. If they are left from a failed restore, delete them" $name) -}}
{{- end -}}
{{- range $claims -}}
{{- $fixed := dig "metadata" "annotations" "mainstay.dev/fixed" "" . -}}
{{- if and $fixed (ne $fixed (include "mainstay.fixed" $)) -}}
{{- fail (printf "The data of %s needs %s. To change this, save a backup and restore it; see docs/kubernetes/chart.md" $name $fixed) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.init.enabled (not (or $set $hasVolume .Values.restore.file)) (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) -}}
{{- fail (printf "The volume data-%s-0 is from another chart, and the new cluster would be empty. To move its data, see docs/kubernetes/from-bitnami.md" $name) -}}
{{- end -}}
{{- end -}}
