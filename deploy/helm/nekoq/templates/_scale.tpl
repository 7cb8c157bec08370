{{/* The pods that the values ask for, separated by spaces. */}}
{{- define "nekoq.podNames" -}}
{{- $pods := list }}
{{- range $group := include "nekoq.groups" . | fromYaml }}
{{- range until (int $group.replicas) }}
{{- $pods = append $pods (print $group.name "-" .) }}
{{- end }}
{{- end }}
{{- join " " $pods }}
{{- end }}

{{/*
The pods that exist although pods.yaml has not recorded them, as after `kubectl scale` or with an earlier chart.
The others are left out, because a rollback repeats this list when it is long outdated.
*/}}
{{- define "nekoq.unrecordedPods" -}}
{{- $cluster := include "nekoq.clusterName" . }}
{{- $recorded := lookup "v1" "Secret" .Release.Namespace (print $cluster "-pods") | dig "data" "pods" "" | b64dec | splitList " " }}
{{- $pods := list }}
{{- range $set := list $cluster (print $cluster "-replica") }}
{{- range lookup "apps/v1" "StatefulSet" $.Release.Namespace $set | dig "spec" "replicas" 0 | int | until }}
{{- if not (has (print $set "-" .) $recorded) }}
{{- $pods = append $pods (print $set "-" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- join " " $pods }}
{{- end }}
