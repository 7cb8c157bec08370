# The hook check-scale runs before this is updated, and so learns which pods an upgrade would take away.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "nekoq.clusterName" . }}-pods
  {{- include "nekoq.metadata" . | nindent 2 }}
  annotations:
    # Argo CD also runs the hook when it installs the chart again over the old volumes.
    argocd.argoproj.io/sync-options: Delete=false
data:
  pods: {{ include "nekoq.podNames" . | quote }}
