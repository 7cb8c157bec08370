# A standby, which follows the continuous backup of a cluster at another site. Its volume becomes that of the
# first pod after a promotion. Set the image and the volume's size; docs/run/kubernetes.md has the steps.
#
# The names suit a cluster named nekoq. For another name, change the claim, NEKOQ_NODE__ADVERTISE and --node-id.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-nekoq-0
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: nekoq-standby
  labels:
    app.kubernetes.io/name: nekoq-standby
spec:
  replicas: 1
  # Two processes cannot share the volume.
  strategy: { type: Recreate }
  selector:
    matchLabels:
      app.kubernetes.io/name: nekoq-standby
  template:
    metadata:
      labels:
        app.kubernetes.io/name: nekoq-standby
      annotations:
        kubectl.kubernetes.io/default-container: shell
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        # On OpenShift, remove these three.
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # The default would make the private keys readable for the group at every start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: follow
          image: &image nekoq:latest
          imagePullPolicy: IfNotPresent
          command: [nekoq, standby, follow, $(URL), --key=/run/nekoq/cluster.key, --data-dir=/var/lib/nekoq, "--listen=:9310"]
          env: &env
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: NEKOQ_NODE__DATA_DIR
              value: /var/lib/nekoq
            - name: NEKOQ_NODE__ADVERTISE
              value: nekoq-0.nekoq-peers.$(POD_NAMESPACE).svc
            - name: URL
              valueFrom: { secretKeyRef: { name: nekoq-standby, key: url } }
          # The keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
          envFrom: &envFrom
            - secretRef: { name: nekoq-backup, optional: true }
          ports:
            - { name: metrics, containerPort: 9310 }
          # The pod is ready while the standby is current. A restart would not help one that is not.
          readinessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext: &securityContext
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts: &volumeMounts
            - { name: data, mountPath: /var/lib/nekoq }
            - { name: key, mountPath: /run/nekoq, readOnly: true }
            - { name: tmp, mountPath: /tmp }
        # For `kubectl exec`. A promotion ends the other container, and would end with it.
        - name: shell
          image: *image
          imagePullPolicy: IfNotPresent
          command: [sh, -c, "trap exit TERM; while sleep 1; do :; done"]
          env: *env
          envFrom: *envFrom
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 2Gi }
          securityContext: *securityContext
          volumeMounts: *volumeMounts
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-nekoq-0 }
        - name: key
          secret: { secretName: nekoq-standby }
        - name: tmp
          emptyDir: {}
