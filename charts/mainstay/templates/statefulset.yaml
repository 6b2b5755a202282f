{{- include "mainstay.checkChanges" . }}
{{- $name := include "mainstay.fullname" . }}
{{- $domain := include "mainstay.memberDomain" . }}
{{- $client := ternary "https" "http" .Values.tls.client.enabled }}
{{- $peer := ternary "https" "http" .Values.tls.peer.enabled }}
{{- $initSuffix := include "mainstay.initSuffix" . }}
{{- $volumes := list . (list "pod" "root" "server-tls" "peer-tls") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "mainstay.metadata" (list . "" "member" dict) | nindent 2 }}
  annotations:
    mainstay.dev/init-job: {{ empty $initSuffix | ternary "" (print $name $initSuffix) | quote }}
    mainstay.dev/restore: {{ include "mainstay.restoreSource" . | quote }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # No member is ready without a quorum, so all must start at once.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "mainstay.members" . | nindent 6 }}
  template:
    metadata:
      {{- include "mainstay.podMetadata" (list . "member") | nindent 6 }}
    spec:
      {{- include "mainstay.podSettings" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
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
                    {{- include "mainstay.members" . | nindent 20 }}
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
              {{- include "mainstay.members" . | nindent 14 }}
      {{- end }}
      initContainers:
        - name: prepare
          {{- include "mainstay.containerSettings" . | nindent 10 }}
          args: [pod, prepare]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: setup
              containerPort: 2382
          # A restore builds the index of the member here.
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - name: member
              mountPath: /var/lib/mainstay
            {{- include "mainstay.mounts" $volumes | trim | nindent 12 }}
      containers:
        - name: mainstay
          {{- include "mainstay.containerSettings" . | nindent 10 }}
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/mainstay/data
            - --membership-intent-file=/var/lib/mainstay/intent.json
            - --listen-client-urls={{ $client }}://0.0.0.0:2379
            - --advertise-client-urls={{ $client }}://$(POD_NAME).{{ $domain }}:2379
            - --listen-peer-urls={{ $peer }}://0.0.0.0:2380
            - --initial-advertise-peer-urls={{ $peer }}://$(POD_NAME).{{ $domain }}:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            {{- if .Values.tls.client.enabled }}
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
          # /livez also succeeds during a slow start, so there is no startup probe.
          livenessProbe: {{ toJson (merge (dict "httpGet" (dict "path" "/livez" "port" "metrics")) .Values.livenessProbe) }}
          readinessProbe: {{ toJson (merge (dict "httpGet" (dict "path" "/readyz" "port" "metrics")) .Values.readinessProbe) }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - name: member
              mountPath: /var/lib/mainstay
            {{- include "mainstay.mounts" (list . (list "pod" "server-tls" "peer-tls")) | trim | nindent 12 }}
      volumes:
        {{- include "mainstay.volumes" $volumes | trim | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        # Not `data`: a release that had a chart of etcd before keeps its old volumes unchanged.
        name: member
        annotations:
          mainstay.dev/fixed: {{ include "mainstay.fixed" . | quote }}
      spec:
        {{- include "mainstay.claim" (list . .Values.persistence) | nindent 8 }}
