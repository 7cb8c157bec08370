{{- range $role, $group := include "nekoq.groups" . | fromYaml }}
{{- $labels := set (include "nekoq.selector" $ | fromYaml) "app.kubernetes.io/component" $role }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $group.name | quote }}
  {{- include "nekoq.metadata" $ | nindent 2 }}
  annotations:
    nekoq/owner: {{ include "nekoq.owner" $ | quote }}
spec:
  serviceName: {{ include "nekoq.clusterName" $ }}-peers
  replicas: {{ $group.replicas }}
  # No pod is ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ merge (dict) $labels (default dict $.Values.podLabels) | toJson }}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "nekoq") (default dict $.Values.podAnnotations) | toJson }}
    spec:
      {{- include "nekoq.podDefaults" $ | nindent 6 }}
      serviceAccountName: {{ include "nekoq.clusterName" $ | quote }}
      # The server needs a minute. The rest is for its preStop hook.
      terminationGracePeriodSeconds: 600
      affinity: {{ include "nekoq.nodeAffinity" (dict "values" $.Values "labels" $labels) }}
      {{- with $.Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      initContainers:
        # Creates or joins the cluster if the volume is empty.
        - name: setup
          command: [nekoq, cluster, pod, setup, $(POD_NAME), {{ include "nekoq.clusterName" $ }}-cluster{{ if eq $role "replica" }}, --replica{{ end }}]
          {{- include "nekoq.nodeContainer" $ | nindent 10 }}
            - { name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      containers:
        - name: nekoq
          command: [nekoq, serve]
          {{- include "nekoq.nodeContainer" $ | nindent 10 }}
            - { name: stored-tokens, mountPath: /run/nekoq-pod, readOnly: true }
          # Waits while another node copies a stream that this one has.
          lifecycle:
            preStop:
              exec: { command: [nekoq, cluster, pod, stop] }
          ports:
            - { name: cluster, containerPort: 9311 }
            - { name: nats-routes, containerPort: 9312 }
            {{- range include "nekoq.ports" (dict "root" $ "dns" list) | fromYamlArray }}
            - { name: {{ .name }}, containerPort: {{ .port }}, protocol: {{ .protocol }} }
            {{- end }}
          # Allows ten minutes to replay the log or migrate the data.
          startupProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 60
          # /healthz does not depend on the quorum, so losing the quorum restarts nothing.
          livenessProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # A pod that is still copying a stream is not ready, so rolling updates and evictions wait for it.
          readinessProbe:
            httpGet:
              path: /readyz
              port: https
              scheme: HTTPS
              httpHeaders: [{ name: Nekoq-Check, value: streams }]
            periodSeconds: 5
            timeoutSeconds: 3
        # Keeps the Secret current. It is a container of its own, so that the server cannot read root's token.
        - name: publish
          command: [nekoq, cluster, pod, publish, $(POD_NAME), {{ include "nekoq.clusterName" $ }}-cluster]
          {{- include "nekoq.containerDefaults" $ | nindent 10 }}
          resources: {{ include "nekoq.smallResources" $ }}
          {{- if $.Values.listeners.dns }}
          # These are the server's. Names of ports hold for the whole pod, and Helm 3 can add the pair only as a whole list.
          ports:
            - { name: dns, containerPort: 8600, protocol: TCP }
            - { name: dns-udp, containerPort: 8600, protocol: UDP }
          {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: NEKOQ_NODE__DATA_DIR, value: /var/lib/nekoq }
          volumeMounts:
            - { name: data, mountPath: /var/lib/nekoq, readOnly: true }
            - { name: stored-tokens, mountPath: /run/nekoq-pod }
            - { name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        # Hashes of the Secret's tokens, by which the server reports one that has stopped working.
        - { name: stored-tokens, emptyDir: {} }
        - name: api-access
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
              - downwardAPI:
                  items:
                    - { path: namespace, fieldRef: { fieldPath: metadata.namespace } }
        {{- with $.Values.backup.existingClaim }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
        {{- end }}
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $.Values.storage.size }} }
{{- end }}
