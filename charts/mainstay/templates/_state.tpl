{{- /*
What depends on the objects that exist already. Without an API server, as in `helm template`, lookup finds nothing, so
every run looks like the first installation.
*/ -}}

{{- /* Settings that are part of the data. The claim template has them, so Kubernetes refuses a change even without lookup. */ -}}
{{- define "mainstay.fixed" -}}
auth.enabled={{ .Values.auth.enabled }}, tls.peer.enabled={{ .Values.tls.peer.enabled }}
{{- end -}}

{{- /* Not empty if lookup works. Helm itself lists Secrets, so it has that right. The answer is kept, because the list can be long. */ -}}
{{- define "mainstay.hasLookup" -}}
{{- if not (hasKey .Release "mainstayHasLookup") -}}
{{- $found := or (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "mainstay.fullname" .)) (lookup "v1" "Secret" .Release.Namespace "") -}}
{{- $_ := set .Release "mainstayHasLookup" (not (empty $found)) -}}
{{- end -}}
{{- if .Release.mainstayHasLookup }}true{{ end -}}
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
{{- if and $isChanged (lt $ready $count) (eq $ready (int (add1 (div $count 2)))) (not $root.Values.allowOutage) (ne (default "" ($root.Values.updateStrategy).type) "OnDelete") -}}
{{- $last := printf "%s-%d" $set.metadata.name (sub $count 1) -}}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $root.Release.Namespace $last) -}}
{{- if and (eq .type "Ready") (eq .status "True") -}}
{{- fail (printf "Only %d of %d members are ready, so the restart of %s would end the quorum. Repair the others first, or set allowOutage for one upgrade" $ready $count $last) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Not empty for a release that lacks the command of the rollback's hook. */ -}}
{{- define "mainstay.hasOldImage" -}}
{{- if has (toString .Values.image.tag) (list "0.1.0" "0.2.0") }}true{{ end -}}
{{- end -}}

{{- /* Refuses values that do not fit the existing cluster, before Helm changes anything. */ -}}
{{- define "mainstay.checkChanges" -}}
{{- $name := include "mainstay.fullname" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $count := int .Values.replicaCount -}}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- $claims := list -}}
{{- $source := include "mainstay.restoreSource" . -}}
{{- $value := empty .Values.restore.file | ternary "restore.time" "restore.file" -}}
{{- if $set -}}
{{- $claims = dig "spec" "volumeClaimTemplates" list $set -}}
{{- if not (hasKey (dig "metadata" "annotations" dict $set) "mainstay.dev/init-job") -}}
{{- fail (printf "The StatefulSet %s is from another chart. To move its data, see docs/kubernetes/from-bitnami.md" $name) -}}
{{- end -}}
{{- if gt (int $set.spec.replicas) $count -}}
{{- fail (printf "replicaCount is %d, but %s has %d members. To remove members, see docs/kubernetes/chart.md" $count $name (int $set.spec.replicas)) -}}
{{- end -}}
{{- $isServing := dig "status" "readyReplicas" 0 $set -}}
{{- if and $isServing (include "mainstay.hasOldImage" .) (ge $count (mul 2 $set.spec.replicas)) (not .Values.allowOutage) -}}
{{- fail "With this image, a rollback of the growth would end the quorum. Upgrade the image first, or set allowOutage for one upgrade" -}}
{{- end -}}
{{- /* Kubernetes would refuse it, and Helm 3 cannot always roll that back. It may store a size in another unit. */ -}}
{{- range $claims -}}
{{- $old := toString .spec.resources.requests.storage -}}
{{- $new := toString $.Values.persistence.size -}}
{{- if and (ne $old $new) (regexMatch `^[1-9]\d*Gi [1-9]\d*Gi$` (print $old " " $new)) -}}
{{- fail (printf "persistence.size is %s, but the StatefulSet %s has %s. To enlarge the volumes, see docs/kubernetes/chart.md" $new $name $old) -}}
{{- end -}}
{{- end -}}
{{- include "mainstay.checkRestart" (list . $set) -}}
{{- if and $source (ne $source (get $set.metadata.annotations "mainstay.dev/restore")) (dig "status" "readyReplicas" 0 $set) -}}
{{- fail (printf "%s is only for a new cluster, and %s has ready members. To replace its data, see docs/kubernetes/chart-backups.md" $value $name) -}}
{{- end -}}
{{- end -}}
{{- $hasVolume := false -}}
{{- /* The rollback of a growth leaves claims, but has lowered the count already. */ -}}
{{- $config := dig "data" "config.json" "{}" (lookup "v1" "ConfigMap" $namespace (print $name "-pod")) | fromJson -}}
{{- $before := len (default list $config.members) -}}
{{- $mayShrink := or (not $before) (gt $before $count) -}}
{{- $isWhole := and $before (eq $before (int (dig "status" "readyReplicas" 0 $set))) (eq $before (int (dig "spec" "replicas" 0 $set))) -}}
{{- range $ordinal := until 7 -}}
{{- with lookup "v1" "PersistentVolumeClaim" $namespace (printf "member-%s-%d" $name $ordinal) -}}
{{- if and $mayShrink (ge $ordinal $count) -}}
{{- fail (printf "replicaCount is %d, but the volume %s exists. Raise replicaCount, or delete the volume if its member was removed" $count .metadata.name) -}}
{{- end -}}
{{- if and $isWhole (ge $ordinal $before) (lt $ordinal $count) (dig "metadata" "annotations" "mainstay.dev/fixed" "" .) -}}
{{- fail (printf "The volume %s is left from a growth that was rolled back. Delete it before you add members" .metadata.name) -}}
{{- end -}}
{{- $claims = append $claims . -}}
{{- $hasVolume = true -}}
{{- end -}}
{{- end -}}
{{- /* The Job would fail on their data, and be tried again at each upgrade until the volumes are lost. */ -}}
{{- if and $source $hasVolume (not $set) -}}
{{- fail (printf "%s is only for a new cluster, and volumes of %s exist. Clear %s to keep their data. If they are left from a failed restore, delete them" $value $name $value) -}}
{{- end -}}
{{- if and $claims (not (include "mainstay.hasVolumes" .)) -}}
{{- fail (printf "persistence.enabled=false would start %s without the data on its volumes" $name) -}}
{{- end -}}
{{- range $claims -}}
{{- $fixed := dig "metadata" "annotations" "mainstay.dev/fixed" "" . -}}
{{- if and $fixed (ne $fixed (include "mainstay.fixed" $)) -}}
{{- fail (printf "The data of %s needs %s. To change this, save a backup and restore it; see docs/kubernetes/chart-backups.md" $name $fixed) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.init.enabled (not (or $set $hasVolume $source)) (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) -}}
{{- fail (printf "The volume data-%s-0 is from another chart, and the new cluster would be empty. To move its data, see docs/kubernetes/from-bitnami.md" $name) -}}
{{- end -}}
{{- end -}}
