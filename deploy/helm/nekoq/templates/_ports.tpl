{{/*
DNS has TCP and UDP on one port. A client-side patch, which Helm 3 sends, identifies a port by its number alone.
It cannot add such a pair to a list of ports, and it removes both when one is removed.
*/}}

{{/* Takes the root context, and the protocols for which to list DNS beside the other enabled listeners. */}}
{{- define "nekoq.ports" -}}
{{- $enabled := set (deepCopy .root.Values.listeners) "dns" (has "TCP" .dns) }}
{{- range $name, $listener := include "nekoq.listeners" .root | fromYaml }}
{{- if dig $name true $enabled }}
- { name: {{ $name }}, port: {{ $listener.port }}, protocol: TCP }
{{- end }}
{{- end }}
{{- if has "UDP" .dns }}
- { name: dns-udp, port: 8600, protocol: UDP }
{{- end }}
{{- end }}

{{/* Takes the root context and the name of a Service. It returns the DNS protocols to declare, and those that will be missing. */}}
{{- define "nekoq.serviceDNS" -}}
{{- $service := lookup "v1" "Service" .root.Release.Namespace .name }}
{{- $live := list }}
{{- range ($service.spec).ports }}
{{- if eq (int .port) 8600 }}
{{- $live = append $live .protocol }}
{{- end }}
{{- end }}

{{- $getsPair := or (not $service) (eq (len $live) 2) }}
{{- range ($service.metadata).managedFields }}
{{- if and (eq .manager "helm") (eq .operation "Apply") }}
{{- $getsPair = true }}
{{- end }}
{{- end }}

{{- $isOn := .root.Values.listeners.dns }}
{{- /* The pair waits for DNS to be switched on, unless the Service would expose it. */}}
{{- $isReserved := eq .root.Values.service.type "ClusterIP" }}
{{- if and $getsPair (or $isOn $isReserved) }}
declared: [TCP, UDP]
{{- else if not $isOn }}
declared: []
{{- else if has "TCP" $live }}
# An earlier chart has declared the pair, and lost UDP. Declaring UDP alone would remove both.
declared: [TCP, UDP]
missing: UDP
{{- else }}
declared: [UDP]
missing: TCP
{{- end }}
{{- end }}
