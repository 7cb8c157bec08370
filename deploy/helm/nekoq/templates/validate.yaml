{{- /* The checks that values.schema.json cannot explain. */}}

{{- $cluster := include "nekoq.clusterName" . }}
{{- $selector := include "nekoq.selector" . | fromYaml }}

{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,42}[a-z0-9])?$" $cluster) }}
{{- fail (printf "the name %q must start with a letter, and have at most 44 lowercase letters, digits and inner hyphens; set another with fullnameOverride" $cluster) }}
{{- end }}

{{- if and (hasKey .Values "enabled") (not .Values.enabled) }}
{{- fail (printf "enabled=false needs \"condition: %s.enabled\" in the dependency of a parent chart" .Chart.Name) }}
{{- end }}

{{- /* Helm would merge the objects of two aliases. .Release is all that they share. */}}
{{- $claim := print "nekoq/" $cluster }}
{{- with get .Release $claim }}
{{- fail (printf "the dependencies %s and %s are both named %s; give the new one a nameOverride" . $.Chart.Name $cluster) }}
{{- end }}
{{- $_ := set .Release $claim .Chart.Name }}

{{- /* Under another name, the pods would get new claims and create an empty cluster. */}}
{{- $namesake := lookup "apps/v1" "StatefulSet" .Release.Namespace $cluster }}
{{- $voters := include "nekoq.ownVoters" (dict "root" . "sets" (compact (list $namesake))) | fromJson }}
{{- /* An upgrade that keeps the name needs no permission to list. */}}
{{- if not $voters }}
{{- $all := lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}
{{- $voters = include "nekoq.ownVoters" (dict "root" . "sets" $all.items) | fromJson }}
{{- end }}
{{- if and $voters (ne (get $voters $cluster) (get $selector "app.kubernetes.io/name")) }}
{{- $problem := printf "the cluster %s cannot be renamed, because its volumes and its selector would stay behind" (keys $voters | sortAlpha | first) }}
{{- $remedy := "keep nameOverride and fullnameOverride as they were, or restore a backup into a new release" }}
{{- fail (printf "%s; %s. To add a second cluster, upgrade once without it, and give it an alias of its own" $problem $remedy) }}
{{- end }}

{{- range $key, $value := .Values.podLabels }}
{{- if or (hasKey $selector $key) (eq $key "app.kubernetes.io/component") }}
{{- fail (printf "podLabels: remove %s, because the chart selects its pods by it" $key) }}
{{- end }}
{{- end }}

{{- if and .Values.service.loadBalancerSourceRanges (ne .Values.service.type "LoadBalancer") }}
{{- fail (printf "service.loadBalancerSourceRanges does not restrict a %s; set service.type to LoadBalancer" .Values.service.type) }}
{{- end }}

{{- range $name, $listener := include "nekoq.listeners" . | fromYaml }}
{{- if and $listener.needs (get $.Values.listeners $name) (not (get $.Values.listeners $listener.needs)) }}
{{- fail (printf "listeners.%s needs listeners.%s" $name $listener.needs) }}
{{- end }}
{{- end }}

{{- if and .Values.backup.url .Values.backup.existingClaim }}
{{- fail "set either backup.url or backup.existingClaim" }}
{{- end }}

{{- with .Values.manifest }}
{{- if and (kindIs "map" .content) (regexMatch `[{,]"true":` (toJson .content)) }}
{{- fail "manifest.content has a key that Helm reads as true, such as on; write the content as text, with \"content: |\"" }}
{{- end }}
{{- if and .prune (not .content) (not .existingConfigMap) }}
{{- fail "manifest.prune needs manifest.content or manifest.existingConfigMap; to delete all items, make the content an empty list such as \"topics: []\"" }}
{{- end }}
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
