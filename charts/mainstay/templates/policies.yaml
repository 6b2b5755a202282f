{{- /* Also for one member, which it never holds back: Helm 3 cannot roll back a failed upgrade that drops an object. */}}
{{- if .Values.pdb.create }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "mainstay.metadata" (list . "" "member" dict) | nindent 2 }}
spec:
  maxUnavailable: 1
  {{- if eq (int .Values.replicaCount) 1 }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels:
      {{- include "mainstay.members" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "mainstay.metadata" (list . "" "member" dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "mainstay.members" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "mainstay.instance" . | nindent 14 }}
    - ports:
        - port: 2379
        - port: 2381
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
