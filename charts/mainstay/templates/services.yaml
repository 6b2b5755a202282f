apiVersion: v1
kind: Service
metadata:
  {{- include "mainstay.metadata" (list . "" "member" dict) | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "mainstay.members" . | nindent 4 }}
  ports:
    - name: client
      port: {{ int .Values.service.port }}
      targetPort: 2379
---
apiVersion: v1
kind: Service
metadata:
  {{- include "mainstay.metadata" (list . "-headless" "member" dict) | nindent 2 }}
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
    - name: metrics
      port: 2381
    - name: setup
      port: 2382
