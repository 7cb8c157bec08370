{{/* The settings that follow from the values. None depends on the number of pods, so scaling restarts none. */}}
{{- define "nekoq.settings" -}}
node.data_dir: /var/lib/nekoq
tls.names:
  {{- $cluster := include "nekoq.clusterName" . }}
  {{- range list $cluster (print $cluster "-replica") }}
  {{- $name := print . "." $.Release.Namespace }}
  {{- list . $name (print $name ".svc") (print $name ".svc." $.Values.clusterDomain) | toYaml | nindent 2 }}
  {{- end }}
  {{- range .Values.tlsNames }}
  - {{ quote . }}
  {{- end }}
{{- range $name, $listener := include "nekoq.listeners" . | fromYaml }}
{{ $listener.setting }}: "{{ if dig $name true $.Values.listeners }}:{{ $listener.port }}{{ end }}"
{{- end }}
{{- with .Values.backup }}
backup.url: {{ empty .existingClaim | ternary .url "file:///backups" | quote }}
backup.every: {{ .every }}
backup.keep_for: {{ .keepFor }}
{{- end }}
{{- end }}

{{/* What the server shares with the container that prepares its volume. It ends with the list of mounts. */}}
{{- define "nekoq.nodeContainer" -}}
{{ include "nekoq.containerDefaults" . }}
resources: {{ toJson .Values.resources }}
env:
  - name: POD_NAME
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
  - name: NEKOQ_NODE__ADVERTISE
    value: $(POD_NAME).{{ include "nekoq.peerDomain" . }}
  {{- range list (include "nekoq.settings" . | fromYaml) .Values.settings }}
  {{- range $key, $value := . }}
  - name: NEKOQ_{{ $key | replace "." "__" | upper }}
    value: {{ kindIs "string" $value | ternary $value (toJson $value) | replace "$" "$$" | quote }}
  {{- end }}
  {{- end }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
{{- with .Values.backup.credentialsSecret }}
envFrom:
  - secretRef: { name: {{ quote . }} }
{{- end }}
volumeMounts:
  - { name: data, mountPath: /var/lib/nekoq }
  - { name: tmp, mountPath: /tmp }
  {{- if .Values.backup.existingClaim }}
  - { name: backups, mountPath: /backups }
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* Takes the values and a group's labels. It adds the term that spreads the group to the user's affinity. */}}
{{- define "nekoq.nodeAffinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" .labels) }}
{{- if eq .values.antiAffinity "preferred" }}
{{- $term = dict "weight" 100 "podAffinityTerm" $term }}
{{- end }}

{{- $affinity := .values.affinity | default dict | deepCopy }}
{{- $anti := $affinity.podAntiAffinity | default dict }}
{{- $field := print .values.antiAffinity "DuringSchedulingIgnoredDuringExecution" }}
{{- $_ := set $anti $field (append (get $anti $field | default list) $term) }}
{{- set $affinity "podAntiAffinity" $anti | toJson }}
{{- end }}
