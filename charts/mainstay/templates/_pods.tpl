{{- /* What the members and the Jobs have in common. */ -}}

{{- define "mainstay.image" -}}
{{- $image := .Values.image -}}
{{- $repository := required "Mainstay publishes no images. Build one, and set image.repository; see docs/kubernetes/chart.md" $image.repository -}}
{{- with .Values.global.imageRegistry -}}
{{- /* The chart of a release has this file. A mirror takes the place of its host. */ -}}
{{- if eq $repository ($.Files.Get "files/repository") }}{{ $repository = splitList "/" $repository | rest | join "/" }}{{ end -}}
{{- $repository = printf "%s/%s" . $repository -}}
{{- end -}}
{{- if $image.digest -}}
{{- printf "%s@%s" $repository $image.digest -}}
{{- else -}}
{{- printf "%s:%s" $repository (default .Chart.AppVersion $image.tag) -}}
{{- end -}}
{{- end -}}

{{- /* Takes the root, a component, and optionally more labels. */ -}}
{{- define "mainstay.podMetadata" -}}
{{- $values := (first .).Values -}}
labels:
  {{- $labels := merge dict $values.podLabels (slice . 2 | first | default dict) }}
  {{- include "mainstay.labels" (list (first .) (index . 1) $labels) | nindent 2 }}
{{- with $values.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "mainstay.podSettings" -}}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- /* OpenShift assigns user IDs itself and rejects pods that set one. */ -}}
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") -}}
{{- $security = merge $security (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) -}}
{{- end -}}
securityContext:
  {{- toYaml (mergeOverwrite $security .Values.podSecurityContext) | nindent 2 }}
automountServiceAccountToken: false
{{- /* A Service with the name etcd would otherwise give the server variables that begin with ETCD_. */}}
enableServiceLinks: false
{{- with concat .Values.image.pullSecrets (default list .Values.global.imagePullSecrets) }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ quote .name }}{{ else }}{{ quote . }}{{ end }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .Values "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- with $value }}
{{ toYaml (dict $field .) }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "mainstay.containerSettings" -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ include "mainstay.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  {{- toYaml (mergeOverwrite $security .Values.containerSecurityContext) | nindent 2 }}
{{- end -}}

{{- /* Takes the root and a list of names. Returns the sources of those of these volumes that the values need. */ -}}
{{- define "mainstay.volumeSources" -}}
{{- $root := first . -}}
{{- $name := include "mainstay.fullname" $root -}}
{{- $sources := dict "pod" (dict "configMap" (dict "name" (printf "%s-pod" $name))) -}}
{{- if $root.Values.auth.enabled -}}
{{- $item := dict "key" (include "mainstay.passwordKey" $root) "path" "password" -}}
{{- $_ := set $sources "root" (dict "secret" (dict "secretName" (include "mainstay.passwordSecret" $root) "items" (list $item))) -}}
{{- end -}}
{{- $client := dict "enabled" (include "mainstay.hasClientTls" $root) "existingSecret" $root.Values.tls.client.existingSecret -}}
{{- range $volume, $tls := dict "server-tls" $client "peer-tls" $root.Values.tls.peer -}}
{{- if $tls.enabled -}}
{{- $_ := set $sources $volume (dict "secret" (dict "secretName" (default (printf "%s-%s" $name $volume) $tls.existingSecret))) -}}
{{- end -}}
{{- end -}}
{{- $_ := set $sources "revision" (dict "configMap" (dict "name" (printf "%s-revision" $name) "optional" true)) -}}
{{- range $volume, $secret := dict "bucket" ($root.Values.bucket).existingSecret "archive-key" ($root.Values.continuousBackup).encryptionKeySecret "jwt" ($root.Values.auth.jwt).existingSecret -}}
{{- if $secret -}}
{{- $_ := set $sources $volume (dict "secret" (dict "secretName" $secret)) -}}
{{- end -}}
{{- end -}}
{{- range $volume, $source := $sources -}}
{{- if has $volume (last $) }}
{{ toYaml (dict $volume $source) }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* These two take the same arguments as mainstay.volumeSources. */ -}}
{{- define "mainstay.volumes" -}}
{{- range $name, $source := include "mainstay.volumeSources" . | fromYaml }}
{{ toYaml (list (set $source "name" $name)) }}
{{- end -}}
{{- end -}}

{{- define "mainstay.mounts" -}}
{{- range $name, $_ := include "mainstay.volumeSources" . | fromYaml }}
- name: {{ $name }}
  mountPath: /etc/mainstay/{{ $name }}
  readOnly: true
{{- end -}}
{{- end -}}

{{- /* The spec of a claim. Takes the root, and values with size and storageClass. */ -}}
{{- define "mainstay.claim" -}}
{{- $global := (first .).Values.global -}}
accessModes: [ReadWriteOnce]
{{- with coalesce (last .).storageClass $global.defaultStorageClass $global.storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ (last .).size | quote }}
{{- end -}}

{{- /* A copy of the pod in another namespace refuses to run. */ -}}
{{- define "mainstay.namespaceVariable" -}}
- name: MAINSTAY_NAMESPACE
  value: {{ quote .Release.Namespace }}
{{- end -}}

{{- /*
A pod that runs one command. Takes a dict with root, component, args, volumes, and optionally env, and claims, which are mounted
at /backups and /backups1. The volume "bucket" brings the bucket's variables, and /tmp.
*/ -}}
{{- define "mainstay.commandPod" -}}
{{- $usesBucket := has "bucket" .volumes -}}
{{- $hasKey := and $usesBucket (.root.Values.continuousBackup).encryptionKeySecret -}}
{{- $volumes := $usesBucket | ternary (append .volumes "archive-key") .volumes -}}
{{- /* AKS gives the identity of the ServiceAccount only to pods with this label. */ -}}
{{- $urls := list (.root.Values.bucket).url .root.Values.restore.file .root.Values.restore.from | compact | join " " | lower -}}
{{- $needsLabel := and $usesBucket .root.Values.serviceAccountName (not (.root.Values.bucket).existingSecret) (contains "az://" $urls) -}}
{{- $labels := dict -}}
{{- if $needsLabel }}{{ $labels = dict "azure.workload.identity/use" "true" }}{{ end -}}
{{- $claimLabel := dict -}}
{{- with .claims }}{{ $claimLabel = dict "mainstay.dev/claim" (first . | sha256sum | trunc 16) }}{{ end -}}
metadata:
  {{- include "mainstay.podMetadata" (list .root .component (merge $labels $claimLabel)) | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "mainstay.podSettings" .root | nindent 2 }}
  {{- with $claimLabel }}
  {{- /* Most volumes attach to one node at a time, and a backup that waits for the cluster keeps its volume for minutes. */}}
  affinity:
    podAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{ toJson . }}
  {{- end }}
  containers:
    - name: {{ .component }}
      {{- include "mainstay.containerSettings" .root | nindent 6 }}
      {{- /* The kubelet replaces $(NAME) and $$ in arguments. */}}
      args: {{ toJson .args | replace "$" "$$" }}
      env:
        {{- include "mainstay.namespaceVariable" .root | nindent 8 }}
        {{- with .env }}
        {{- trim . | nindent 8 }}
        {{- end }}
        {{- if $usesBucket }}
        {{- if (.root.Values.bucket).existingSecret }}
        - name: MAINSTAY_BUCKET_SETTINGS
          value: /etc/mainstay/bucket
        {{- end }}
        {{- if $hasKey }}
        - name: MAINSTAY_ENCRYPTION_KEY_FILE
          value: /etc/mainstay/archive-key/key
        {{- end }}
        {{- range (.root.Values.bucket).extraEnvVars }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
      resources: {{ toJson .root.Values.jobResources }}
      volumeMounts:
        {{- include "mainstay.mounts" (list .root $volumes) | trim | nindent 8 }}
        {{- range $index, $_ := .claims }}
        - name: backups{{ default "" $index }}
          mountPath: /backups{{ default "" $index }}
          readOnly: {{ eq $.component "init" }}
        {{- end }}
        {{- if $usesBucket }}
        - name: scratch
          mountPath: /tmp
        {{- end }}
  volumes:
    {{- include "mainstay.volumes" (list .root $volumes) | trim | nindent 4 }}
    {{- range $index, $_ := .claims }}
    - name: backups{{ default "" $index }}
      persistentVolumeClaim:
        claimName: {{ quote . }}
    {{- end }}
    {{- if $usesBucket }}
    - name: scratch
      emptyDir: {}
    {{- end }}
{{- end -}}

{{- /*
The spec of a Job. Takes the same as mainstay.commandPod. It has no podFailurePolicy, with which Kubernetes would replace
an evicted pod only after that pod has ended. A pod on a lost node never ends.
*/ -}}
{{- define "mainstay.job" -}}
backoffLimit: 3
template:
  {{- include "mainstay.commandPod" . | nindent 2 }}
{{- end -}}
