apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "nekoq.clusterName" . | quote }}
  {{- include "nekoq.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "nekoq.selector" . | nindent 6 }}
      app.kubernetes.io/component: voter
