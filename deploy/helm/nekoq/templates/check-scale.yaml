{{- if ne (toString .Values.checkScale) "false" }}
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
          # If the cluster cannot be asked, it passes only values that keep every pod. They may be what repairs it.
          command:
            - sh
            - -c
            - |
              wanted=" $* "
              dropped() {
                for pod in "$@"; do
                  case "$wanted" in *" $pod "*) ;; *) echo "$pod" ;; esac
                done
              }
              if status=$(nekoq cluster status -o json); then
                nodes=$(echo "$status" | grep -o '[a-z0-9-]*\.{{ include "nekoq.peerDomain" . }}' | cut -d. -f1 | sort -u)
                pods=$(dropped $nodes | xargs)
                [ -z "$pods" ] && exit 0
                echo "The new values drop pod $pods. Remove each node first with 'nekoq cluster remove'."
              elif [ -n "$RECORDED_PODS$UNRECORDED_PODS" ]; then
                pods=$(dropped $RECORDED_PODS $UNRECORDED_PODS | xargs)
                [ -z "$pods" ] && exit 0
                echo "The new values drop pod $pods, and the cluster cannot confirm that their nodes were removed."
                echo "Restore its quorum, or replace root-token in the Secret {{ include "nekoq.clusterName" . }}-cluster if that was rejected."
              elif [ -z "$NEKOQ_TOKEN" ] && [ ! -e "${NEKOQ_CA:?}" ]; then
                echo "There is no cluster yet."
                exit 0
              else
                echo "The cluster cannot be asked, and nothing records its pods, so the new values may drop one."
                echo "Restore its quorum, or replace root-token in the Secret {{ include "nekoq.clusterName" . }}-cluster if that was rejected."
              fi
              echo "To go on at the risk of the quorum and of data, set checkScale=false, or pass --no-hooks to Helm."
              exit 1
            - check-scale
          args: {{ include "nekoq.podNames" . | splitList " " | toJson }}
          {{- include "nekoq.containerDefaults" . | nindent 10 }}
          resources: {{ include "nekoq.smallResources" . }}
          env:
            - { name: NEKOQ_ENDPOINTS, value: "{{ include "nekoq.voters" . }},{{ include "nekoq.clusterName" . }}.{{ .Release.Namespace }}.svc:9313" }
            - { name: NEKOQ_TIMEOUT, value: 1m }
            - { name: NEKOQ_CA, value: /run/nekoq/ca.pem }
            - name: NEKOQ_TOKEN
              valueFrom: { secretKeyRef: { name: {{ include "nekoq.clusterName" . }}-cluster, key: root-token, optional: true } }
            - name: RECORDED_PODS
              valueFrom: { secretKeyRef: { name: {{ include "nekoq.clusterName" . }}-pods, key: pods, optional: true } }
            - { name: UNRECORDED_PODS, value: {{ include "nekoq.unrecordedPods" . | quote }} }
          volumeMounts:
            - { name: cluster, mountPath: /run/nekoq, readOnly: true }
      volumes:
        - name: cluster
          secret: { secretName: {{ include "nekoq.clusterName" . }}-cluster, optional: true }
{{- end }}
