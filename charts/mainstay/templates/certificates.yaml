{{- /* Generated certificates are valid for ten years. An upgrade keeps them; one whose Secret is missing is made again. */}}
{{- $days := 3650 }}
{{- $name := include "mainstay.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- $hosts := empty (include "mainstay.hookHasRole" .) | ternary (include "mainstay.hosts" . | fromJson) dict }}
{{- $secrets := dict }}
{{- $stored := dict }}
{{- range list "peer-tls" "ca" "server-tls" "client-tls" }}
{{- $_ := set $stored . (lookup "v1" "Secret" $namespace (printf "%s-%s" $name .)) }}
{{- end }}

{{- /* The members have their own CA, so no client can be a member. Its key is not kept. */}}
{{- if $hosts.peer }}
{{- $data := (get $stored "peer-tls").data }}
{{- if not $data }}
{{- $ca := genCA (printf "%s members" $name) $days }}
{{- $pair := genSignedCert $name nil $hosts.peer $days $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) }}
{{- end }}
{{- $_ := set $secrets "peer-tls" (dict "data" $data "hosts" (first $hosts.peer)) }}
{{- end }}

{{- if $hosts.names }}
{{- $authority := $stored.ca.data }}
{{- if not $authority }}
{{- $ca := genCA (printf "%s clients" $name) $days }}
{{- $authority = dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) }}
{{- end }}
{{- $_ := set $secrets "ca" (dict "data" $authority "hosts" "") }}
{{- $caCert := get $authority "tls.crt" }}
{{- $server := dict "name" $name "addresses" (concat (list "127.0.0.1" "::1") $hosts.addresses) "hosts" $hosts.names }}
{{- $client := dict "name" "client" "addresses" list "hosts" list }}
{{- $signer := buildCustomCert $caCert (get $authority "tls.key") }}
{{- range $suffix, $wanted := dict "server-tls" $server "client-tls" $client }}
{{- $old := get $stored $suffix }}
{{- $data := $old.data }}
{{- $listed := concat $wanted.hosts (without $wanted.addresses "127.0.0.1" "::1") | join "," }}
{{- if or (ne (dig "data" "ca.crt" "" $old) $caCert) (ne (dig "metadata" "annotations" "mainstay.dev/hosts" "" $old) $listed) }}
{{- $pair := genSignedCert $wanted.name $wanted.addresses $wanted.hosts $days $signer }}
{{- $data = dict "ca.crt" $caCert "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) }}
{{- end }}
{{- /* With authentication, the JSON API refuses a certificate that has a common name. */}}
{{- if and (eq $suffix "client-tls") (not (hasKey $data "json.crt")) }}
{{- $pair := genSignedCert "" nil (list "json.invalid") $days $signer }}
{{- $data = merge (dict "json.crt" (b64enc $pair.Cert) "json.key" (b64enc $pair.Key)) $data }}
{{- end }}
{{- $_ := set $secrets $suffix (dict "data" $data "hosts" $listed) }}
{{- end }}
{{- end }}

{{- /* Helm would delete a generated Secret that the values now name, and those that belong to it. */}}
{{- range $suffix, $old := $stored }}
{{- $side := eq $suffix "peer-tls" | ternary $.Values.tls.peer $.Values.tls.client }}
{{- $annotations := dig "metadata" "annotations" dict $old }}
{{- $isOwn := and (hasKey $annotations "mainstay.dev/hosts") (eq (get $annotations "meta.helm.sh/release-name") $.Release.Name) }}
{{- if and $isOwn (has $side.existingSecret (list (print $name "-peer-tls") (print $name "-server-tls"))) }}
{{- $_ := set $secrets $suffix (dict "data" $old.data "hosts" (get $annotations "mainstay.dev/hosts")) }}
{{- end }}
{{- end }}

{{- range $suffix, $secret := $secrets }}
{{- $annotations := dict "mainstay.dev/hosts" $secret.hosts }}
{{- $type := dig "type" "kubernetes.io/tls" (get $stored $suffix) }}
{{- /*
Without lookup, each run has another CA. The type of a Secret cannot change, so Kubernetes refuses to replace one. Unlike
`immutable`, this also guards the Secret of an older chart, and pods still see a renewal.
*/}}
{{- if not (include "mainstay.hasLookup" $) }}
{{- $type = printf "mainstay.dev/set-existingSecret-%s" (get $secret.data "tls.crt" | sha256sum | trunc 8) }}
{{- $_ := merge $annotations (omit (include "mainstay.kept" $ | fromYaml) "helm.sh/resource-policy") }}
{{- else if eq $suffix "ca" }}
{{- /* Like the password, it outlives the release, so clients still trust a cluster that continues with its volumes. */}}
{{- $_ := set $annotations "helm.sh/resource-policy" "keep" }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "mainstay.metadata" (list $ (print "-" $suffix) "config" dict $annotations) | nindent 2 }}
type: {{ $type }}
data:
  {{- toYaml $secret.data | nindent 2 }}
{{- end }}
