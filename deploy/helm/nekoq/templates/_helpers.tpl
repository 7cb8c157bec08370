{{- define "nekoq.selector" -}}
app.kubernetes.io/name: nekoq
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "nekoq.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "nekoq.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Each group of nodes has a StatefulSet and a Service. */}}
{{- define "nekoq.groups" -}}
voter: { name: "{{ .Release.Name }}", replicas: {{ .Values.replicas }} }
{{- if .Values.readReplicas }}
replica: { name: "{{ .Release.Name }}-replica", replicas: {{ .Values.readReplicas }} }
{{- end }}
{{- end }}

{{- define "nekoq.peerDomain" -}}
{{ .Release.Name }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "nekoq.voters" -}}
{{- range $i := until (int .Values.replicas) }}
{{- if $i }},{{ end }}{{ $.Release.Name }}-{{ $i }}.{{ include "nekoq.peerDomain" $ }}:9313
{{- end }}
{{- end }}

{{- define "nekoq.listeners" -}}
https: { port: 9310, setting: http.listen }
client: { port: 9313, setting: native.listen }
etcd: { port: 2379, setting: warehouse.etcd.listen }
nats: { port: 4222, setting: mq.nats.listen }
dns: { port: 8600, setting: naming.dns.listen }
consul: { port: 8500, setting: consul.listen }
amqp: { port: 5672, setting: mq.amqp.listen }
management: { port: 15672, setting: mq.amqp.management.listen, needs: amqp }
mqtt: { port: 8883, setting: mq.mqtt.listen, needs: nats }
websocket: { port: 8443, setting: mq.websocket.listen, needs: nats }
cloudevents: { port: 9314, setting: mq.grpc.listen }
otlp: { port: 4317, setting: traces.grpc_listen }
{{- end }}

{{/* The ports of the enabled listeners. */}}
{{- define "nekoq.ports" -}}
{{- range $name, $listener := include "nekoq.listeners" . | fromYaml }}
{{- if dig $name true $.Values.listeners }}
- { name: {{ $name }}, port: {{ $listener.port }}, protocol: TCP }
{{- end }}
{{- end }}
{{- if .Values.listeners.dns }}
- { name: dns-udp, port: 8600, protocol: UDP }
{{- end }}
{{- end }}

{{- define "nekoq.podDefaults" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # The default would make the private keys readable for the group at every start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "nekoq.containerDefaults" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "nekoq.smallResources" -}}
{ requests: { cpu: 10m, memory: 64Mi }, limits: { memory: 128Mi } }
{{- end }}
