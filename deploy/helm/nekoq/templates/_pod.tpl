{{/* What all pods share. */}}
{{- define "nekoq.podDefaults" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ include "nekoq.override" (list (include "nekoq.podSecurity" .) .Values.podSecurityContext) }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with concat (.Values.imagePullSecrets | default list) ((.Values.global).imagePullSecrets | default list) }}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "string" . | ternary (dict "name" .) . | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The template of a hook's pod. It ends within the spec. */}}
{{- define "nekoq.hookPod" -}}
{{- /* The selector's labels would make the pod an endpoint of the peers' Service. */ -}}
metadata:
  labels: {{ .Values.podLabels | default dict | toJson }}
spec:
  {{- include "nekoq.podDefaults" . | nindent 2 }}
  {{- /* Anti-affinity could leave no machine for the hook while each runs a node. */}}
  {{- with omit (.Values.affinity | default dict) "podAntiAffinity" }}
  affinity: {{ toJson . }}
  {{- end }}
  restartPolicy: Never
{{- end }}

{{- define "nekoq.containerDefaults" -}}
{{- with .Values.image -}}
image: "{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ with .digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
securityContext: {{ include "nekoq.override" (list (include "nekoq.containerSecurity" .) .Values.containerSecurityContext) }}
{{- end }}

{{- define "nekoq.smallResources" -}}
{ requests: { cpu: 10m, memory: 64Mi }, limits: { memory: 128Mi } }
{{- end }}

{{- define "nekoq.podSecurity" -}}
{{- /* Vault's chart reads global.openshift, and Consul's global.openshift.enabled. */}}
{{- $openshift := (.Values.global).openshift }}
{{- if kindIs "map" $openshift }}
{{- $openshift = $openshift.enabled }}
{{- end -}}
runAsNonRoot: true
{{- if ne (toString $openshift) "true" }}
runAsUser: 10001
runAsGroup: 10001
fsGroup: 10001
{{- end }}
# The default would make the private keys readable for the group at every start.
fsGroupChangePolicy: OnRootMismatch
seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "nekoq.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end }}

{{/* Takes defaults as YAML, and fields that replace them. A field that is null removes its default. */}}
{{- define "nekoq.override" -}}
{{- $result := first . | fromYaml }}
{{- range $key, $value := last . }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $result $key }}
{{- else }}
{{- $_ := set $result $key $value }}
{{- end }}
{{- end }}
{{- toJson $result }}
{{- end }}
