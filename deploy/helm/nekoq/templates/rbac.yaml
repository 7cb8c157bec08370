apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "nekoq.clusterName" . | quote }}
  {{- include "nekoq.metadata" . | nindent 2 }}
  {{- with .Values.serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "nekoq.clusterName" . | quote }}
  {{- include "nekoq.metadata" . | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "nekoq.clusterName" . }}-cluster]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "nekoq.clusterName" . | quote }}
  {{- include "nekoq.metadata" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "nekoq.clusterName" . | quote }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "nekoq.clusterName" . | quote }}, namespace: {{ .Release.Namespace | quote }} }
