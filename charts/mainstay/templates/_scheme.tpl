{{- /*
The scheme of the URLs for clients: `https` or `http`. Templates use this, and never tls.client.enabled, which may be unset.
Then a new cluster gets TLS, and an existing one keeps the scheme that its clients know.
*/ -}}
{{- define "mainstay.scheme" -}}
{{- $tls := .Values.tls.client -}}
{{- if kindIs "bool" $tls.enabled -}}
{{- ternary "https" "http" $tls.enabled -}}
{{- else -}}
{{- /* All subcharts share .Release. */ -}}
{{- $cache := print "mainstayScheme-" (include "mainstay.fullname" .) -}}
{{- if not (hasKey .Release $cache) -}}
{{- $_ := set .Release $cache (include "mainstay.existingScheme" . | default "https") -}}
{{- end -}}
{{- if and (eq (get .Release $cache) "http") (or $tls.requireCertificate $tls.existingSecret) -}}
{{- fail (printf "%s has no TLS for clients, which tls.client.requireCertificate and tls.client.existingSecret need. Set tls.client.enabled=true, and move its clients to https" (include "mainstay.fullname" .)) -}}
{{- end -}}
{{- get .Release $cache -}}
{{- end -}}
{{- end -}}

{{- /* Not empty if clients connect with TLS. */ -}}
{{- define "mainstay.hasClientTls" -}}
{{- if eq (include "mainstay.scheme" .) "https" }}true{{ end -}}
{{- end -}}

{{- /* The scheme of the existing cluster, or nothing for a new cluster. Fails if the chart cannot tell. */ -}}
{{- define "mainstay.existingScheme" -}}
{{- $name := include "mainstay.fullname" . -}}
{{- $advice := "Set tls.client.enabled=true for a new cluster or one with https, or tls.client.enabled=false to keep plain http" -}}
{{- if not (include "mainstay.hasLookup" .) -}}
{{- fail (printf "The chart cannot see whether %s exists, as under Argo CD and in `helm template`. %s" $name $advice) -}}
{{- end -}}
{{- $url := "" -}}
{{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- if eq .name "mainstay" }}{{ $url = regexFind `--listen-client-urls=\S+` (join " " .args) | trimPrefix "--listen-client-urls=" }}{{ end -}}
{{- end -}}
{{- if not $url -}}
{{- $hasVolume := false -}}
{{- $hasRun := false -}}
{{- range $ordinal := until 7 -}}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "member-%s-%d" $name $ordinal) -}}
{{- $hasVolume = true -}}
{{- /* A claim that a person has prepared for a new cluster lacks this annotation. */ -}}
{{- if dig "metadata" "annotations" "mainstay.dev/fixed" "" . }}{{ $hasRun = true }}{{ end -}}
{{- end -}}
{{- end -}}
{{- /* The ConfigMap outlives the release. It counts beside kept volumes, and in an upgrade that restores deleted members. */ -}}
{{- if or $hasVolume .Release.IsUpgrade -}}
{{- $url = default "" (include "mainstay.lastConfig" . | fromJson).endpoint -}}
{{- end -}}
{{- if and $hasRun (not $url) -}}
{{- fail (printf "Volumes of %s exist, but the chart cannot see how its clients connect. %s" $name $advice) -}}
{{- end -}}
{{- end -}}
{{- splitList ":" $url | first -}}
{{- end -}}
