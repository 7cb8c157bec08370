# Rejects values that would take away the pod of a node. Argo CD also runs it before the Secret exists.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "nekoq.clusterName" . }}-check-scale
  {{- include "nekoq.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    {{- include "nekoq.hookPod" . | nindent 4 }}
      containers:
        - name: check-scale
          # It passes if the cluster cannot be asked, because the upgrade may be what repairs it.
          command:
            - sh
            - -c
            - |
              for pod in $(nekoq cluster status -o json | grep -o '[a-z0-9-]*\.{{ include "nekoq.peerDomain" . }}' | cut -d. -f1); do
                printf '%s\n' "$@" | grep -qx "$pod" && continue
                echo "The new values drop pod $pod. Remove its node first with 'nekoq cluster remove'."
                exit 1
              done
            - check-scale
          args:
            {{- range $group := include "nekoq.groups" . | fromYaml }}
            {{- range until (int $group.replicas) }}
            - {{ $group.name }}-{{ . }}
            {{- end }}
            {{- end }}
          {{- include "nekoq.containerDefaults" . | nindent 10 }}
          resources: {{ include "nekoq.smallResources" . }}
          env:
            - { name: NEKOQ_ENDPOINTS, value: "{{ include "nekoq.voters" . }},{{ include "nekoq.clusterName" . }}.{{ .Release.Namespace }}.svc:9313" }
            - { name: NEKOQ_TIMEOUT, value: 1m }
            - { name: NEKOQ_CA, value: /run/nekoq/ca.pem }
            - name: NEKOQ_TOKEN
              valueFrom: { secretKeyRef: { name: {{ include "nekoq.clusterName" . }}-cluster, key: root-token, optional: true } }
          volumeMounts:
            - { name: cluster, mountPath: /run/nekoq, readOnly: true }
      volumes:
        - name: cluster
          secret: { secretName: {{ include "nekoq.clusterName" . }}-cluster, optional: true }
