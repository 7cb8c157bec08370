# Sets the optional values of the chart.
imagePullSecrets: [{ name: registry }]
readReplicas: 1
storage: { className: fast }
listeners: { etcd: false, consul: true, amqp: true, management: true, mqtt: true, websocket: true, cloudevents: true, otlp: true }
service: { type: LoadBalancer, annotations: { example.com/internal: "true" } }
tlsNames: [nekoq.example.com]
backup: { credentialsSecret: store, every: 6h }
settings:
  doors.memory_bytes: 67108864
  http.pprof: true
  limits.rules: ["any/s for root,ci"]
  auth.oidc.name: $(POD_NAME)
extraEnv: [{ name: NEKOQ_VERSION, value: "1" }]
extraVolumes: [{ name: files, emptyDir: {} }]
extraVolumeMounts: [{ name: files, mountPath: /files }]
antiAffinity: required
nodeSelector: { pool: data }
tolerations: [{ key: data, operator: Exists }]
topologySpreadConstraints: [{ maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {} }]
podAnnotations: { team: shop }
serviceAccountAnnotations: { team: shop }
