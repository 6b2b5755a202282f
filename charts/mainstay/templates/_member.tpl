{{- /* The pod of a member. */ -}}
{{- define "mainstay.memberPod" -}}
{{- $name := include "mainstay.fullname" . }}
{{- $domain := include "mainstay.memberDomain" . }}
{{- $client := include "mainstay.scheme" . }}
{{- $peer := ternary "https" "http" .Values.tls.peer.enabled }}
{{- $volumes := list "pod" "root" "server-tls" "peer-tls" }}
{{- $hasVolume := include "mainstay.hasVolumes" . }}
{{- $stopDelay := hasKey .Values "stopDelaySeconds" | ternary .Values.stopDelaySeconds 5 | int }}
metadata:
  {{- include "mainstay.podMetadata" (list . "member") | nindent 2 }}
spec:
  {{- include "mainstay.podSettings" . | nindent 2 }}
  terminationGracePeriodSeconds: {{ add 60 $stopDelay }}
  {{- with .Values.affinity }}
  affinity: {{ toJson . }}
  {{- else }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                {{- include "mainstay.members" . | nindent 16 }}
  {{- end }}
  {{- with .Values.topologySpreadConstraints }}
  topologySpreadConstraints: {{ toJson . }}
  {{- else }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "mainstay.members" . | nindent 10 }}
  {{- end }}
  initContainers:
    {{- range .Values.initContainers }}
    - {{ toJson . }}
    {{- end }}
    - name: prepare
      {{- include "mainstay.containerSettings" . | nindent 6 }}
      {{- if or $hasVolume (include "mainstay.restoreSource" .) }}
      args: [pod, prepare]
      {{- else }}
      args: [pod, prepare, --start-empty]
      {{- end }}
      env:
        {{- include "mainstay.namespaceVariable" . | nindent 8 }}
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
      ports:
        - name: setup
          containerPort: 2382
      # A restore builds the index of the member here.
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - name: member
          mountPath: /var/lib/mainstay
        {{- include "mainstay.mounts" (list . $volumes) | trim | nindent 8 }}
  containers:
    - name: mainstay
      {{- include "mainstay.containerSettings" . | nindent 6 }}
      args:
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/mainstay/data
        - --membership-intent-file=/var/lib/mainstay/intent.json
        - --listen-client-urls={{ $client }}://0.0.0.0:2379
        - --advertise-client-urls={{ $client }}://$(POD_NAME).{{ $domain }}:2379
        - --listen-peer-urls={{ $peer }}://0.0.0.0:2380
        - --initial-advertise-peer-urls={{ $peer }}://$(POD_NAME).{{ $domain }}:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        {{- if include "mainstay.hasClientTls" . }}
        - --cert-file=/etc/mainstay/server-tls/tls.crt
        - --key-file=/etc/mainstay/server-tls/tls.key
        {{- end }}
        {{- if .Values.tls.client.requireCertificate }}
        - --trusted-ca-file=/etc/mainstay/server-tls/ca.crt
        - --client-cert-auth=true
        {{- end }}
        {{- if .Values.tls.peer.enabled }}
        - --peer-cert-file=/etc/mainstay/peer-tls/tls.crt
        - --peer-key-file=/etc/mainstay/peer-tls/tls.key
        - --peer-trusted-ca-file=/etc/mainstay/peer-tls/ca.crt
        - --peer-client-cert-auth=true
        # The CA may sign other certificates too. Only that of the members has this name.
        - --peer-cert-allowed-hostname={{ $name }}-0.{{ $domain }}
        # DNS learns the address of a new pod late.
        - --peer-skip-client-san-verification=true
        {{- end }}
        {{- if (.Values.auth.jwt).existingSecret }}
        {{- with .Values.auth.jwt }}
        - --auth-token=jwt,priv-key=/etc/mainstay/jwt/{{ default "jwt-token.pem" .key }},sign-method={{ default "RS256" .signMethod }},ttl={{ default "10m" .ttl }}
        {{- end }}
        {{- end }}
        {{- with .Values.autoCompactionMode }}
        - --auto-compaction-mode={{ . }}
        {{- end }}
        {{- with .Values.autoCompactionRetention }}
        - --auto-compaction-retention={{ kindIs "string" . | ternary . (int64 .) }}
        {{- end }}
        {{- with .Values.logLevel }}
        - --log-level={{ . }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        {{- range .Values.extraEnvVars }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - name: client
          containerPort: 2379
        - name: peer
          containerPort: 2380
        - name: metrics
          containerPort: 2381
      {{- with $stopDelay }}
      lifecycle:
        preStop:
          sleep:
            seconds: {{ . }}
      {{- end }}
      # /livez also succeeds during a slow start, so there is no startup probe.
      livenessProbe: {{ toJson (merge (dict "httpGet" (dict "path" "/livez" "port" "metrics")) .Values.livenessProbe) }}
      readinessProbe: {{ toJson (merge (dict "httpGet" (dict "path" "/readyz" "port" "metrics")) .Values.readinessProbe) }}
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - name: member
          mountPath: /var/lib/mainstay
        {{- include "mainstay.mounts" (list . (list "pod" "server-tls" "peer-tls" "jwt")) | trim | nindent 8 }}
        {{- range .Values.extraVolumeMounts }}
        - {{ toJson . }}
        {{- end }}
    {{- range .Values.sidecars }}
    - {{ toJson . }}
    {{- end }}
  volumes:
    {{- include "mainstay.volumes" (list . (append $volumes "jwt")) | trim | nindent 4 }}
    {{- if not $hasVolume }}
    - name: member
      emptyDir: {}
    {{- end }}
    {{- range .Values.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
{{- end -}}

{{- /*
The template of a member's claim. Kubernetes lets no upgrade change it. Like each fieldRef, it spells out the defaults: otherwise a
server-side apply takes it for a change, which conflicts with another tool that has created the StatefulSet.
*/ -}}
{{- define "mainstay.memberClaim" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # Not `data`: a release that had a chart of etcd before keeps its old volumes unchanged.
  name: member
  annotations:
    {{- merge (dict "mainstay.dev/fixed" (include "mainstay.fixed" .)) (default dict .Values.persistence.annotations) | toYaml | nindent 4 }}
spec:
  {{- include "mainstay.claim" (list . .Values.persistence) | nindent 2 }}
  volumeMode: Filesystem
status:
  phase: Pending
{{- end -}}

{{- define "mainstay.podHash" -}}
{{- include "mainstay.memberPod" . | sha256sum | trunc 16 -}}
{{- end -}}
