# Gives each pod a stable name. The names must resolve before the pods are ready, or no quorum could form.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "nekoq.clusterName" . }}-peers
  {{- include "nekoq.metadata" . | nindent 2 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "nekoq.selector" . | nindent 4 }}
  ports:
    - { name: https, port: 9310 }
    - { name: cluster, port: 9311 }
    - { name: nats-routes, port: 9312 }
    - { name: client, port: 9313 }
{{- range $role, $group := include "nekoq.groups" . | fromYaml }}
---
# For clients. It leads only to nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $group.name | quote }}
  {{- include "nekoq.metadata" $ | nindent 2 }}
  {{- with $.Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $.Values.service.type }}
  {{- with $.Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "nekoq.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  ports:
    {{- $dns := include "nekoq.serviceDNS" (dict "root" $ "name" $group.name) | fromYaml }}
    {{- include "nekoq.ports" (dict "root" $ "dns" $dns.declared) | trim | nindent 4 }}
{{- end }}
