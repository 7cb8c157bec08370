{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "nekoq.clusterName" . | quote }}
  {{- mergeOverwrite (include "nekoq.metadata" . | fromYaml) (dict "labels" .Values.serviceMonitor.labels) | toYaml | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/instance
  selector:
    matchLabels:
      {{- include "nekoq.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: https
      scheme: https
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      authorization:
        credentials: { name: {{ include "nekoq.clusterName" . }}-cluster, key: metrics-token }
      tlsConfig:
        # Prometheus connects to the pods' IP addresses. All their certificates have this name.
        serverName: {{ include "nekoq.clusterName" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret: { name: {{ include "nekoq.clusterName" . }}-cluster, key: ca.pem }
      relabelings:
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }
        # The rule NekoQNodeDown recognises a node by this label, even one that has never responded.
        - { action: replace, replacement: nekoq, targetLabel: product }
{{- end }}
