{{- /* What runs before Helm or Argo CD changes the release. Plain `helm template` gets no hook, because kubectl would apply it like any object. */}}
{{- $name := include "mainstay.fullname" . }}
{{- $hasLookup := include "mainstay.hasLookup" . }}
{{- if $hasLookup }}
{{- /* A rollback does not change a hook. So the Job of an earlier revision sees that it is outdated. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "mainstay.metadata" (list . "-revision" "config" dict (dict "helm.sh/hook" "pre-install,pre-upgrade")) | nindent 2 }}
data:
  last: {{ quote .Release.Revision }}
{{- end }}

{{- if or $hasLookup (include "mainstay.isArgoCd" .) }}
{{- $count := int .Values.replicaCount }}
{{- $shrinks := and (gt (include "mainstay.lastCount" . | int) $count) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- $hook := dict "helm.sh/hook" (empty $shrinks | ternary "pre-rollback" "pre-upgrade,pre-rollback") "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- if not $hasLookup }}
{{- /* Not PreSync: an earlier wave can bring what the Job needs, such as a pull secret. */}}
{{- $wave := sub (get (default dict .Values.commonAnnotations) "argocd.argoproj.io/sync-wave" | int) 1 | toString }}
{{- $hook = dict "argocd.argoproj.io/hook" "Sync" "argocd.argoproj.io/sync-wave" $wave "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation,HookSucceeded" }}
{{- end }}
{{- /* The Job talks to the cluster as it is now, which may have TLS for clients although these values have none. */}}
{{- $root := set (pick . "Release" "Chart" "Capabilities" "Files") "Values" (deepCopy .Values) }}
{{- $_ := set $root.Values.tls.client "enabled" true }}
{{- $command := dict "root" $root "component" "hook" "args" (list "pod" "shrink" (toString $count)) "volumes" (list "pod" "root" "server-tls" "peer-tls") }}
{{- $job := include "mainstay.job" $command | fromYaml }}
{{- $pod := $job.template.spec }}
{{- /* They are needed only if the cluster has more members. */}}
{{- range $pod.volumes }}
{{- $_ := set (or .secret .configMap) "optional" true }}
{{- end }}

{{- if include "mainstay.hookHasRole" . }}
{{- $_ := set (set $pod "serviceAccountName" (print $name "-hook")) "automountServiceAccountToken" true }}
{{- $container := first $pod.containers }}
{{- $_ = set $container "env" (append $container.env (dict "name" "MAINSTAY_SYNC" "value" (include "mainstay.sync" . | replace "$" "$$"))) }}
{{- $metadata := include "mainstay.metadata" (list . "-hook" "hook" dict $hook) | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - {apiGroups: [""], resources: [secrets, configmaps, persistentvolumeclaims], verbs: [create]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ range list "root" "peer-tls" "ca" "server-tls" "client-tls" }}{{ $name }}-{{ . }}, {{ end }}]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [{{ range until 7 }}member-{{ $name }}-{{ . }}, {{ end }}]
    verbs: [patch]
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-pod, {{ $name }}-earlier], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [batch], resources: [jobs], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-hook}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-hook, namespace: {{ quote .Release.Namespace }}}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "mainstay.metadata" (list . "-hook" "hook" dict $hook) | nindent 2 }}
spec:
  {{- /* This includes the wait for a new node and for the image, and ends before Helm's own five minutes. */}}
  activeDeadlineSeconds: 240
  {{- /* Argo CD repeats a failed sync five times before it takes a newer commit, so a refusal must not use up that time. */}}
  {{- if not $hasLookup }}{{ $_ := set $job "backoffLimit" 1 }}{{ end }}
  {{- toYaml $job | nindent 2 }}
{{- end }}

{{- /* The JSON of `Release` in pod/sync.rs. */}}
{{- define "mainstay.sync" -}}
{{- $kept := omit (include "mainstay.kept" . | fromYaml) "helm.sh/resource-policy" -}}
{{- $release := dict "name" (include "mainstay.fullname" .) "replicas" (int .Values.replicaCount) "keptAnnotations" $kept -}}
{{- $_ := set $release "metadata" (omit (include "mainstay.metadata" (list . "" "config" dict $kept) | fromYaml) "name") -}}
{{- $_ = set $release "hasPassword" (has "root" (include "mainstay.hookSecrets" . | fromJsonArray)) -}}
{{- $hosts := include "mainstay.hosts" . | fromJson -}}
{{- $_ = merge $release (dict "peerHosts" $hosts.peer "serverHosts" (and $hosts.names (concat $hosts.names $hosts.addresses))) -}}
{{- if include "mainstay.hasVolumes" . -}}
{{- $claim := include "mainstay.memberClaim" . | fromYaml -}}
{{- $_ := mergeOverwrite $claim.metadata (dict "annotations" $kept "labels" (include "mainstay.members" . | fromYaml)) -}}
{{- $_ = set $release "claim" $claim -}}
{{- end -}}
{{- toJson $release -}}
{{- end -}}
