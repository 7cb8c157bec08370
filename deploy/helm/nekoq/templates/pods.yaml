# The hook check-scale runs before this is updated, and so learns which pods an upgrade would take away.
# It is a Secret because whoever deploys the chart must manage those anyway, but may lack access to ConfigMaps.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "nekoq.clusterName" . }}-pods
  {{- include "nekoq.metadata" . | nindent 2 }}
  annotations:
    # Argo CD also runs the hook when it installs the chart again over the old volumes.
    argocd.argoproj.io/sync-options: Delete=false
type: Opaque
data:
  pods: {{ include "nekoq.podNames" . | b64enc | quote }}
