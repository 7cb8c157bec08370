# Runtimes for pipelines, which KEDA scales down to zero. Set the image, create the Secret nekoq-connect as
# docs/reference/pipelines.md describes, and apply this file in the namespace of nekoq.yaml. Without KEDA, apply only
# the Deployment.

apiVersion: apps/v1
kind: Deployment
metadata:
  name: nekoq-connect
  labels:
    app.kubernetes.io/name: nekoq-connect
spec:
  # The ScaledObject sets the number of replicas.
  selector:
    matchLabels:
      app.kubernetes.io/name: nekoq-connect
  template:
    metadata:
      labels:
        app.kubernetes.io/name: nekoq-connect
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        # A runtime opens no port, so it has no probes. Its tasks move if its heartbeats stop.
        - name: connect
          image: nekoq:latest
          imagePullPolicy: IfNotPresent
          command: [nekoq, connect, --name, kubernetes, --label, pool=kubernetes]
          env:
            - name: NEKOQ_ENDPOINTS
              value: nekoq:9313
            - name: NEKOQ_CA
              value: /etc/nekoq/ca.pem
            - name: NEKOQ_TOKEN
              valueFrom: { secretKeyRef: { name: nekoq-connect, key: runtime-token } }
          resources:
            requests: { cpu: 250m, memory: 128Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: ca, mountPath: /etc/nekoq, readOnly: true }
      volumes:
        - name: ca
          secret:
            secretName: nekoq-connect
            items:
              - { key: ca.pem, path: ca.pem }
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: nekoq-connect
spec:
  secretTargetRef:
    - { parameter: token, name: nekoq-connect, key: scaler-token }
    # Some versions of KEDA use this only with client certificates. Add the CA to their operator's trust store.
    - { parameter: ca, name: nekoq-connect, key: ca.pem }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: nekoq-connect
spec:
  scaleTargetRef:
    name: nekoq-connect
  minReplicaCount: 0
  maxReplicaCount: 8
  pollingInterval: 15
  cooldownPeriod: 300
  triggers:
    - type: metrics-api
      metadata:
        # KEDA runs in a namespace of its own: replace "default" with that of NekoQ. The labels are the runtimes'.
        url: https://nekoq.default.svc:9310/v1/pipelines/demand?label=pool%3Dkubernetes
        valueLocation: tasks
        # Tasks for each runtime. The first task starts one.
        targetValue: "4"
        activationTargetValue: "0"
        authMode: bearer
      authenticationRef:
        name: nekoq-connect
