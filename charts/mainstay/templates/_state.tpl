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

{{- /* Argo CD adds the kinds of its cluster to Helm's built-in API versions. No cluster serves apps/v1beta1, and plain `helm template` knows no kinds. */ -}}
{{- define "mainstay.isArgoCd" -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and ($apis.Has "apps/v1/StatefulSet") ($apis.Has "apps/v1beta1") (not (include "mainstay.hasLookup" .)) }}true{{ end -}}
{{- end -}}

{{- /* Not empty if the hook reads the existing objects and creates the Secrets, because the templates cannot. */ -}}
{{- define "mainstay.hookHasRole" -}}
{{- if and (include "mainstay.isArgoCd" .) (dig "create" true (default dict .Values.rbac)) }}true{{ end -}}
{{- end -}}

{{- /* The JSON of the pods' configuration before this revision. It outlives `helm uninstall`. */ -}}
{{- define "mainstay.lastConfig" -}}
{{- dig "data" "config.json" "{}" (lookup "v1" "ConfigMap" .Release.Namespace (print (include "mainstay.fullname" .) "-pod")) -}}
{{- end -}}

{{- /* Not empty if backups or an archive may exist, also from before they were turned off. */ -}}
{{- define "mainstay.hasBackups" -}}
{{- if or .Values.backup.enabled (.Values.bucket).url (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "mainstay.backupClaim" .)) }}true{{ end -}}
{{- end -}}

{{- /* The number of members before this revision. 0 if it is not known. */ -}}
{{- define "mainstay.lastCount" -}}
{{- len (default list (include "mainstay.lastConfig" . | fromJson).members) -}}
{{- end -}}

{{- /*
Not empty if Kubernetes restarts no ready pod of this StatefulSet while another one is down. The feature gate
MaxUnavailableStatefulSet does that, which these versions have by default. With the gate, the API server fills in
maxUnavailable. That field alone proves nothing, because it stays when an upgrade of Kubernetes turns the gate off.
*/ -}}
{{- define "mainstay.sparesReadyPods" -}}
{{- $isDefault := semverCompare ">=1.35.0-0 <1.35.4-0 || >=1.37.0-0" (first .).Capabilities.KubeVersion.Version -}}
{{- $limit := dig "spec" "updateStrategy" "rollingUpdate" "maxUnavailable" 0 (last .) -}}
{{- if and $isDefault (eq (toString $limit) "1") }}true{{ end -}}
{{- end -}}

{{- /*
Otherwise Kubernetes replaces the pod with the highest number even if others are down. If that pod is down itself, it waits
for the new one, so a wrong image can be corrected. Only the members that stay count.
*/ -}}
{{- define "mainstay.checkRestart" -}}
{{- $root := index . 0 -}}
{{- $set := index . 1 -}}
{{- $count := min $set.spec.replicas $root.Values.replicaCount | int -}}
{{- $isChanged := ne (include "mainstay.podHash" $root) (get $set.metadata.annotations "mainstay.dev/pod") -}}
{{- if and $isChanged (lt (int (dig "status" "readyReplicas" 0 $set)) (int $set.spec.replicas)) (not $root.Values.allowOutage) (ne (default "" ($root.Values.updateStrategy).type) "OnDelete") -}}
{{- $ready := list -}}
{{- range $ordinal := until $count -}}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $root.Release.Namespace (printf "%s-%d" $set.metadata.name $ordinal)) -}}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = append $ready $ordinal }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $last := sub $count 1 | int -}}
{{- if and (lt (len $ready) $count) (eq (len $ready) (int (add1 (div $count 2)))) (has $last $ready) -}}
{{- fail (printf "Only %d of %d members are ready, so the restart of %s-%d would end the quorum. Repair the others first, or set allowOutage for one upgrade" (len $ready) $count $set.metadata.name $last) -}}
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
{{- $source := include "mainstay.restoreSource" . -}}
{{- $value := empty .Values.restore.file | ternary "restore.time" "restore.file" -}}
{{- if $set -}}
{{- $claims = dig "spec" "volumeClaimTemplates" list $set -}}
{{- if not (hasKey (dig "metadata" "annotations" dict $set) "mainstay.dev/init-job") -}}
{{- fail (printf "The StatefulSet %s is from another chart. To move its data, see docs/kubernetes/migrate.md#move-from-bitnamis-etcd-chart" $name) -}}
{{- end -}}
{{- /* Kubernetes would refuse it, and Helm 3 cannot always roll that back. It may store a size in another unit. */ -}}
{{- range $claims -}}
{{- $old := toString .spec.resources.requests.storage -}}
{{- $new := toString $.Values.persistence.size -}}
{{- if and (ne $old $new) (regexMatch `^[1-9]\d*Gi [1-9]\d*Gi$` (print $old " " $new)) -}}
{{- fail (printf "persistence.size is %s, but the StatefulSet %s has %s. To enlarge the volumes, see docs/reference/kubernetes.md#chart-upgrades" $new $name $old) -}}
{{- end -}}
{{- end -}}
{{- if not (include "mainstay.sparesReadyPods" (list . $set)) -}}
{{- include "mainstay.checkRestart" (list . $set) -}}
{{- end -}}
{{- if and $source (ne $source (include "mainstay.earlier" . | fromJson).restore) (dig "status" "readyReplicas" 0 $set) -}}
{{- fail (printf "%s is only for a new cluster, and %s has ready members. To replace its data, see docs/kubernetes/chart.md#backups" $value $name) -}}
{{- end -}}
{{- end -}}
{{- $hasVolume := false -}}
{{- $before := include "mainstay.lastCount" . | int | default 7 -}}
{{- range $ordinal := until 7 -}}
{{- with lookup "v1" "PersistentVolumeClaim" $namespace (printf "member-%s-%d" $name $ordinal) -}}
{{- /* The hook can remove only the members of a running cluster. */ -}}
{{- if and (not $set) (ge $ordinal $count) (lt $ordinal $before) -}}
{{- fail (printf "replicaCount is %d, but the volume %s exists. Raise replicaCount, or delete the volume if its member was removed" $count .metadata.name) -}}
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
{{- fail (printf "The data of %s needs %s. To change this, save a backup and restore it; see docs/kubernetes/chart.md#backups" $name $fixed) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.init.enabled (not (or $set $hasVolume $source)) (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) -}}
{{- fail (printf "The volume data-%s-0 is from another chart, and the new cluster would be empty. To move its data, see docs/kubernetes/migrate.md#move-from-bitnamis-etcd-chart" $name) -}}
{{- end -}}
{{- end -}}
