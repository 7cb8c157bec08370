# The pods fill this Secret with ca.pem, root-token and metrics-token. Like their volumes, it outlives the release.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "nekoq.clusterName" . }}-cluster
  {{- include "nekoq.metadata" . | nindent 2 }}
  annotations:
    nekoq/voters: {{ include "nekoq.voters" . | quote }}
    nekoq/bootstrap: {{ .Values.bootstrap | quote }}
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
type: Opaque
