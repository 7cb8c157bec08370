{{- $cluster := include "nekoq.clusterName" . }}
{{- $manifest := .Values.manifest | default dict }}

{{- /* The ConfigMaps to apply, by the name of their volume. */}}
{{- $sources := dict }}
{{- with $manifest.existingConfigMap }}
{{- $_ := set $sources "existing" . }}
{{- end }}

{{- with $manifest.content }}
{{- $_ := set $sources "values" (print $cluster "-manifest") }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $sources.values }}
  {{- include "nekoq.metadata" $ | nindent 2 }}
data:
  {{- if kindIs "string" . }}
  manifest.yaml: {{ toJson . }}
  {{- else }}
  manifest.json: {{ toJson . | toJson }}
  {{- end }}
{{- end }}

{{- $events := list "post-install" "post-upgrade" "post-rollback" }}
{{- /* Without bootstrap, an installation waits for a backup to be restored. */}}
{{- if not .Values.bootstrap }}
{{- $events = without $events "post-install" }}
{{- end }}
{{- /* A yes from the past must not delete what was created since. */}}
{{- if or $manifest.assumeYes $manifest.confirm }}
{{- $events = without $events "post-rollback" }}
{{- end }}

{{- if $sources }}
---
# Applies the manifest, and fails the release if it cannot.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $cluster }}-apply
  {{- include "nekoq.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: {{ join "," $events }}
    # The finished Job stays, since its log lists the changes.
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # It tries again while the cluster is unavailable (exit codes 5 and 6), as it is before the first pod is ready.
  backoffLimit: 6
  podFailurePolicy:
    rules:
      - { action: Ignore, onPodConditions: [{ type: DisruptionTarget, status: "True" }] }
      - { action: FailJob, onExitCodes: { operator: NotIn, values: [5, 6] } }
  # A Job for which Helm has long stopped waiting must not apply anything.
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 86400
  template:
    {{- include "nekoq.hookPod" . | nindent 4 }}
      containers:
        # The kubelet starts it once the pods have filled the Secret.
        - name: apply
          command:
            - nekoq
            - apply
            - {{ $manifest.set | default (print "helm-" $cluster) | print "--set=" | quote }}
            {{- range $volume, $_ := $sources }}
            - --file=/run/manifests/{{ $volume }}
            {{- end }}
            {{- if $manifest.prune }}
            - --prune
            {{- end }}
            {{- range $manifest.confirm }}
            - {{ print "--confirm=" . | quote }}
            {{- end }}
            {{- if $manifest.assumeYes }}
            - --yes
            {{- end }}
          {{- include "nekoq.containerDefaults" . | nindent 10 }}
          resources: {{ $manifest.resources | default (include "nekoq.smallResources" . | fromYaml) | toJson }}
          env:
            - { name: NEKOQ_ENDPOINTS, value: "{{ $cluster }}.{{ .Release.Namespace }}.svc:9313" }
            - { name: NEKOQ_CA, value: /run/nekoq/ca.pem }
            - name: NEKOQ_TOKEN
              valueFrom: { secretKeyRef: { name: {{ $cluster }}-cluster, key: root-token } }
            {{- range $manifest.env }}
            - {{ toJson . }}
            {{- end }}
          {{- with $manifest.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          volumeMounts:
            - { name: cluster, mountPath: /run/nekoq, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- range $volume, $_ := $sources }}
            - { name: {{ $volume }}, mountPath: /run/manifests/{{ $volume }}, readOnly: true }
            {{- end }}
            {{- range $manifest.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: cluster
          secret:
            secretName: {{ $cluster }}-cluster
            items: [{ key: ca.pem, path: ca.pem }]
        - { name: tmp, emptyDir: {} }
        {{- range $volume, $configMap := $sources }}
        - { name: {{ $volume }}, configMap: { name: {{ quote $configMap }} } }
        {{- end }}
        {{- range $manifest.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
