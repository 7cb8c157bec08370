{{/*
Template names are shared with a parent chart, so none has a name that `helm create nekoq` would define.
`helm upgrade --reuse-values` omits the values that a release did not have yet, so any newer one may be absent.
*/}}

{{/* The name with which all objects and claims begin. Existing clusters depend on its default, also in a dependency. */}}
{{- define "nekoq.clusterName" -}}
{{- $suffix := .Values.nameOverride | default "" }}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride }}
{{- else if contains $suffix .Release.Name }}
{{- .Release.Name }}
{{- else }}
{{- .Release.Name }}-{{ $suffix }}
{{- end }}
{{- end }}

{{/* The instance is the cluster, since a release can have several. */}}
{{- define "nekoq.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "nekoq" | toYaml }}
app.kubernetes.io/instance: {{ include "nekoq.clusterName" . | quote }}
{{- end }}

{{- define "nekoq.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "nekoq.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Identifies a cluster when its name changes. The chart's name is its alias, if it has one. */}}
{{- define "nekoq.owner" -}}
{{ .Release.Name }}/{{ .Chart.Name }}
{{- end }}

{{/* Takes the root context and StatefulSets. For those with this cluster's voters, it maps the name to the selector's app. */}}
{{- define "nekoq.ownVoters" -}}
{{- $voters := dict }}
{{- range .sets }}
{{- $labels := .spec.selector.matchLabels | default dict }}
{{- $app := get $labels "app.kubernetes.io/name" }}
{{- $owner := dig "metadata" "annotations" "nekoq/owner" "" . }}
{{- $predatesOwners := and (not $owner) (eq $app "nekoq") (eq .metadata.name $.root.Release.Name) }}
{{- $isOurs := or $predatesOwners (eq $owner (include "nekoq.owner" $.root)) }}
{{- if and $isOurs (eq (get $labels "app.kubernetes.io/component") "voter") }}
{{- $_ := set $voters .metadata.name $app }}
{{- end }}
{{- end }}
{{- toJson $voters }}
{{- end }}

{{/* Each group of nodes has a StatefulSet and a Service. */}}
{{- define "nekoq.groups" -}}
voter: { name: "{{ include "nekoq.clusterName" . }}", replicas: {{ .Values.replicas }} }
{{- if .Values.readReplicas }}
replica: { name: "{{ include "nekoq.clusterName" . }}-replica", replicas: {{ .Values.readReplicas }} }
{{- end }}
{{- end }}

{{- define "nekoq.peerDomain" -}}
{{ include "nekoq.clusterName" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "nekoq.voters" -}}
{{- range $i := until (int .Values.replicas) }}
{{- if $i }},{{ end }}{{ include "nekoq.clusterName" $ }}-{{ $i }}.{{ include "nekoq.peerDomain" $ }}:9313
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
