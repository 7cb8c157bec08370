# A secure NekoQ cluster of three nodes that you initialise by hand. The Helm chart needs no such step; see
# docs/run/kubernetes.md. Set the image, apply this file, and then run once:
#
#   kubectl exec nekoq-0 -c setup -- nekoq cluster init   # prints the join tokens and the root token
#   kubectl exec nekoq-1 -c setup -- nekoq cluster join FIRST_JOIN_TOKEN
#   kubectl exec nekoq-2 -c setup -- nekoq cluster join SECOND_JOIN_TOKEN
#   kubectl exec nekoq-0 -c nekoq -- cat /var/lib/nekoq/secrets/ca.pem > ca.pem
#
# If a pod loses its volume, remove its node, invite a new one, and run join in that pod again.

# Gives each pod a stable name. The names must resolve before the pods are ready, or no quorum could form.
apiVersion: v1
kind: Service
metadata:
  name: nekoq-peers
  labels:
    app.kubernetes.io/name: nekoq
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: nekoq
  ports:
    - { name: cluster, port: 9311, targetPort: cluster }
    - { name: nats-routes, port: 9312, targetPort: nats-routes }
---
# For clients. It leads only to nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: nekoq
  labels:
    app.kubernetes.io/name: nekoq
spec:
  selector:
    app.kubernetes.io/name: nekoq
  ports:
    - { name: https, port: 9310, targetPort: https }
    - { name: client, port: 9313, targetPort: client }
    - { name: etcd, port: 2379, targetPort: etcd }
    - { name: nats, port: 4222, targetPort: nats }
    - { name: dns-tcp, port: 8600, targetPort: dns-tcp }
    - { name: dns-udp, port: 8600, targetPort: dns-udp, protocol: UDP }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: nekoq
  labels:
    app.kubernetes.io/name: nekoq
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: nekoq
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nekoq
  labels:
    app.kubernetes.io/name: nekoq
spec:
  serviceName: nekoq-peers
  replicas: 3
  # After a full restart no pod is ready without a second one, so they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: nekoq
  template:
    metadata:
      labels:
        app.kubernetes.io/name: nekoq
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The server needs a minute. The rest is for its preStop hook.
      terminationGracePeriodSeconds: 600
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # The default would make the private keys readable for the group at every start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          # Preferred, so that a one-machine test cluster works. Make it required in production.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: nekoq
      initContainers:
        # Waits until an operator has run `nekoq cluster init` or `nekoq cluster join` in this container. No
        # token is stored in a Secret or a log, and a pod that lost its volume cannot start a second cluster.
        - name: setup
          image: &image nekoq:latest
          imagePullPolicy: IfNotPresent
          command:
            - sh
            - -c
            - |
              trap 'exit 1' TERM
              [ -e /var/lib/nekoq/node.json ] && exit
              echo "Waiting for 'nekoq cluster init' or 'nekoq cluster join' in this container."
              echo "If the other nodes have lost their quorum, see docs/reference/kubernetes.md#lost-quorum."
              until [ -e /var/lib/nekoq/node.json ] && ! pidof nekoq >/dev/null; do sleep 1; done
          env: &env
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: NEKOQ_NODE__DATA_DIR
              value: /var/lib/nekoq
            - name: NEKOQ_NODE__ADVERTISE
              value: $(POD_NAME).nekoq-peers.$(POD_NAMESPACE).svc
            - name: NEKOQ_TLS__NAMES
              value: nekoq,nekoq.$(POD_NAMESPACE),nekoq.$(POD_NAMESPACE).svc,nekoq.$(POD_NAMESPACE).svc.cluster.local
          resources: &resources
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext: &securityContext
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts: &volumeMounts
            - { name: data, mountPath: /var/lib/nekoq }
            - { name: tmp, mountPath: /tmp }
      containers:
        - name: nekoq
          image: *image
          imagePullPolicy: IfNotPresent
          command: [nekoq, serve]
          # Waits while another node copies a stream that this one has.
          lifecycle:
            preStop:
              exec: { command: [nekoq, cluster, pod, stop] }
          env: *env
          ports:
            - { name: https, containerPort: 9310 }
            - { name: cluster, containerPort: 9311 }
            - { name: nats-routes, containerPort: 9312 }
            - { name: client, containerPort: 9313 }
            - { name: etcd, containerPort: 2379 }
            - { name: nats, containerPort: 4222 }
            - { name: dns-tcp, containerPort: 8600 }
            - { name: dns-udp, containerPort: 8600, protocol: UDP }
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
          resources: *resources
          securityContext: *securityContext
          volumeMounts: *volumeMounts
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
