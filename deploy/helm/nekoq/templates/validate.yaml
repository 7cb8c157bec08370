{{- /* The checks that values.schema.json cannot explain. */}}

{{- if not (regexMatch "^[a-z][a-z0-9-]{0,43}$" .Release.Name) }}
{{- fail (printf "the release name %q must start with a letter, and have at most 44 letters, digits and hyphens" .Release.Name) }}
{{- end }}

{{- range $name, $listener := include "nekoq.listeners" . | fromYaml }}
{{- if and $listener.needs (get $.Values.listeners $name) (not (get $.Values.listeners $listener.needs)) }}
{{- fail (printf "listeners.%s needs listeners.%s" $name $listener.needs) }}
{{- end }}
{{- end }}

{{- if and .Values.backup.url .Values.backup.existingClaim }}
{{- fail "set either backup.url or backup.existingClaim" }}
{{- end }}

{{- range $key, $value := .Values.settings }}
{{- if hasKey (include "nekoq.settings" $ | fromYaml) $key }}
{{- fail (printf "settings: the chart sets %s; see listeners, backup and tlsNames in values.yaml" $key) }}
{{- end }}
{{- if regexMatch `^(node\..*|cluster\.(listen|advertise|peers|join|replica)|mq\.nats\.routes\.listen)$` $key }}
{{- fail (printf "settings: remove %s, because the chart manages the nodes' identities and addresses" $key) }}
{{- end }}
{{- if regexMatch `^tls\.((cert|key)_file=|(http|native)=(off|false))` (print $key "=" $value) }}
{{- fail (printf "settings: remove %s, because the pods need TLS with the cluster's CA; `nekoq cluster ca rotate` installs your own CA" $key) }}
{{- end }}
{{- end }}
