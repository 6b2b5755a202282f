{{- /* The hosts in the generated certificates, as JSON: `peer` for the members, and `names` and `addresses` for the clients. */ -}}
{{- define "mainstay.hosts" -}}
{{- $name := include "mainstay.fullname" . -}}
{{- $domain := include "mainstay.memberDomain" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $hosts := dict -}}
{{- if and .Values.tls.peer.enabled (not .Values.tls.peer.existingSecret) -}}
{{- $_ := set $hosts "peer" (list (print "*." $domain)) -}}
{{- end -}}
{{- if and (include "mainstay.hasClientTls" .) (not .Values.tls.client.existingSecret) -}}
{{- $service := printf "%s.%s.svc" $name $namespace -}}
{{- $names := list $name (print $name "." $namespace) $service (print "*." $domain) "localhost" -}}
{{- $names = concat $names (list (print $service "." .Values.clusterDomain) (print "*." $domain "." .Values.clusterDomain)) -}}
{{- $addresses := list -}}
{{- range without (default list .Values.tls.client.extraHosts) "127.0.0.1" "::1" -}}
{{- if regexMatch `^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){4}$|:` (print . ".") -}}
{{- $addresses = append $addresses . -}}
{{- else -}}
{{- $names = append $names . -}}
{{- end -}}
{{- end -}}
{{- $headless := print $name "-headless" -}}
{{- $names = concat $names (list (print "*." $headless) (print "*." $headless "." $namespace) $headless (print $headless "." $namespace)) -}}
{{- $names = concat $names (list $domain (print $domain "." .Values.clusterDomain)) -}}
{{- $_ := set (set $hosts "names" $names) "addresses" $addresses -}}
{{- end -}}
{{- toJson $hosts -}}
{{- end -}}

{{- /* The Secrets that the hook creates instead of the templates, as a JSON list of the ends of their names. */ -}}
{{- define "mainstay.hookSecrets" -}}
{{- $secrets := list -}}
{{- if include "mainstay.hookHasRole" . -}}
{{- $hosts := include "mainstay.hosts" . | fromJson -}}
{{- if and .Values.auth.enabled (not (or .Values.auth.existingSecret .Values.auth.rootPassword)) }}{{ $secrets = list "root" }}{{ end -}}
{{- if $hosts.peer }}{{ $secrets = append $secrets "peer-tls" }}{{ end -}}
{{- if $hosts.names }}{{ $secrets = concat $secrets (list "ca" "server-tls" "client-tls") }}{{ end -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end -}}
