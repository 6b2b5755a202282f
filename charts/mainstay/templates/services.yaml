apiVersion: v1
kind: Service
metadata:
  {{- include "mainstay.metadata" (list . "" "member" (default dict .Values.service.labels) .Values.service.annotations) | nindent 2 }}
spec:
  {{- range $field, $value := omit .Values.service "port" "nodePort" "labels" "annotations" "headlessAnnotations" }}
  {{- with $value }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "mainstay.members" . | nindent 4 }}
  ports:
    - name: client
      port: {{ int .Values.service.port }}
      targetPort: 2379
      {{- with .Values.service.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "mainstay.metadata" (list . "-headless" "member" dict .Values.service.headlessAnnotations) | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "mainstay.members" . | nindent 4 }}
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
      appProtocol: tcp
    - name: metrics
      port: 2381
    - name: setup
      port: 2382
      # The server speaks first, so a service mesh must not wait for the client.
      appProtocol: tcp
