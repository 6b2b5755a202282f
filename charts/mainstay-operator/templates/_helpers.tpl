{{- /* Names, labels, images and security contexts that several templates use. */ -}}

{{- define "operator.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- /* The names of the release and the chart, or only that of the release if it contains the other. At most 52 characters, because templates add suffixes. */ -}}
{{- define "operator.fullname" -}}
{{- $name := include "operator.name" . -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "operator.selector" -}}
app.kubernetes.io/name: {{ include "operator.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{- define "operator.labels" -}}
{{ include "operator.labelsWith" (list . dict) }}
{{- end -}}

{{- /* Takes (list . LABELS) and returns the common labels and LABELS. If a label is in both commonLabels and LABELS, LABELS has precedence. */ -}}
{{- define "operator.labelsWith" -}}
{{- $root := first . -}}
{{ include "operator.selector" $root }}
app.kubernetes.io/part-of: mainstay
app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- with merge (dict) (last .) $root.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "operator.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "operator.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- /* There is no default: Mainstay publishes no images. If somebody else registered the default name later, their image would get the operator's permissions. */ -}}
{{- define "operator.withoutImages" -}}
Mainstay publishes no images. Build and push them with `cargo xtask dist build amd64`, `cargo xtask dist pack` and
`cargo xtask dist push REGISTRY`. Then set:
--set image.repository=REGISTRY/mainstay-operator --set server.repository=REGISTRY/mainstay
{{- end -}}

{{- define "operator.image" -}}
{{- $repository := required (include "operator.withoutImages" .) .Values.image.repository -}}
{{- with .Values.image -}}
{{- if .digest -}}
{{- printf "%s@%s" $repository .digest -}}
{{- else -}}
{{- printf "%s:%s" $repository (default $.Chart.AppVersion .tag) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /*
Keeps the pods in different zones, or at least on different nodes. It is a preference, because a requirement would fail on
a single node. The scheduler scales the sums to one range, so a small weight for nodes leaves most of that range to zones.
The pods that a rollout replaces do not count.
*/ -}}
{{- define "operator.apart" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    {{- range $key, $weight := dict "topology.kubernetes.io/zone" 100 "kubernetes.io/hostname" 10 }}
    - weight: {{ $weight }}
      podAffinityTerm:
        topologyKey: {{ $key }}
        matchLabelKeys: [pod-template-hash]
        labelSelector:
          matchLabels:
            {{- include "operator.selector" $ | nindent 12 }}
    {{- end }}
{{- end -}}

{{- /*
Pods that had to share a node stay there when more nodes arrive. So Kubernetes must replace the pods of a lost node after
seconds, and not after its default of five minutes. It uses the first toleration that matches, so those of the values win.
*/ -}}
{{- define "operator.tolerations" -}}
{{- $tolerations := default list .Values.tolerations -}}
{{- range list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" -}}
{{- $tolerations = append $tolerations (dict "key" . "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 5) -}}
{{- end -}}
{{- toYaml $tolerations -}}
{{- end -}}

{{- /* The pod's security context for Pod Security "restricted". Values can replace its fields. */ -}}
{{- define "operator.podSecurity" -}}
{{ toYaml (mergeOverwrite (include "operator.podSecurityDefaults" . | fromYaml) .Values.podSecurityContext) }}
{{- end -}}

{{- /* OpenShift assigns user IDs itself and rejects pods that set one. */ -}}
{{- define "operator.podSecurityDefaults" -}}
runAsNonRoot: true
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- with .Values.runAsUser }}
runAsUser: {{ int64 . }}
runAsGroup: {{ int64 . }}
{{- end }}
{{- end }}
seccompProfile:
  type: RuntimeDefault
{{- end -}}

{{- /* The container's security context for Pod Security "restricted". Values can replace its fields. */ -}}
{{- define "operator.containerSecurity" -}}
{{ toYaml (mergeOverwrite (include "operator.containerSecurityDefaults" . | fromYaml) .Values.securityContext) }}
{{- end -}}

{{- define "operator.containerSecurityDefaults" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop:
    - ALL
{{- end -}}

{{- /* The text of a file with queries, with monitoring.clusterLabel in place of the label "cluster". Arguments: the root, and the path. */}}
{{- define "operator.withClusterLabel" -}}
{{- $root := first . }}
{{- $label := $root.Values.monitoring.clusterLabel | default "cluster" }}
{{- regexReplaceAll `(\$labels\.|\{\{|(?:by|on|without|ignoring) \((?:\w+, )*|["}], )cluster\b` ($root.Files.Get (last .)) (printf "${1}%s" $label) }}
{{- end }}

{{- /*
The watched namespaces that are missing or being deleted, as a JSON list. A Role in one of them would make the whole release fail.
The list is empty if Helm cannot know: without an API server, or if the installer may have no cluster-wide permissions.
*/}}
{{- define "operator.missingNamespaces" -}}
{{- $missing := list }}
{{- if and .Values.watchNamespaces .Values.rbac.create .Values.rbac.clusterWideReads }}
{{- if lookup "v1" "Namespace" "" "kube-system" }}
{{- range without .Values.watchNamespaces .Release.Namespace }}
{{- if ne (dig "status" "phase" "" (lookup "v1" "Namespace" "" .)) "Active" }}
{{- $missing = append $missing . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $missing }}
{{- end }}
