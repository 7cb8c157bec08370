# docs/run/kubernetes.md describes how to install, scale and restore the cluster.

# Objects are named after the release, or RELEASE-nameOverride, or fullnameOverride. Set one of these
# in a dependency, so that the names differ from the parent's. An existing cluster cannot be renamed.
nameOverride: ""
fullnameOverride: ""

image:
  # Build deploy/Containerfile, and push it to your registry.
  repository: nekoq
  # The default is the chart's appVersion.
  tag: ""
  # sha256:..., which takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Voters: 1, 3, 5 or 7. Remove a node from the cluster before you take its pod away.
replicas: 3
# Nodes that do not vote. They get the Service NAME-replica.
readReplicas: 0
# A hook rejects an upgrade that takes away the pod of a node, or may do so. Switch it off only for one upgrade.
checkScale: true
# Create a cluster if there is none. Set it to false while you restore a backup.
bootstrap: true

# The volume of each pod. Kubernetes rejects a later change.
storage:
  size: 10Gi
  className: ""

# HTTPS (9310) and the client port (9313) are always on.
listeners:
  etcd: true # 2379
  nats: true # 4222
  dns: true # 8600
  consul: false # 8500
  amqp: false # 5672
  management: false # 15672, RabbitMQ's management API; needs amqp
  mqtt: false # 8883; needs nats
  websocket: false # 8443; needs nats
  cloudevents: false # 9314, gRPC
  otlp: false # 4317, gRPC

service:
  type: ClusterIP
  # The networks that may connect to a LoadBalancer, such as 192.0.2.0/24.
  loadBalancerSourceRanges: []
  annotations: {}
# More names and addresses for the server certificates, such as that of a load balancer.
tlsNames: []
clusterDomain: cluster.local

# Continuous, encrypted backups. Set either url or existingClaim.
backup:
  # s3://BUCKET/PREFIX?endpoint=URL
  url: ""
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # A ReadWriteMany claim, which is mounted at /backups.
  existingClaim: ""
  # The interval between full backups, and how far back you can restore.
  every: 24h
  keepFor: 168h

# A hook applies this manifest as root after each installation, upgrade and rollback; see docs/build/manifests.md.
manifest:
  # The manifest, as text in YAML. It is stored in a ConfigMap, so take passwords from Secrets.
  # A map works too, but Helm rounds its numbers above 2^53, and needs quotes around the key "on".
  content:
  # A ConfigMap with more files, whose keys end in .yaml, .json or .toml.
  existingConfigMap: ""
  # The flags --set, --prune, --confirm and --yes of `nekoq apply`. The default set is helm-NAME, even if a file names another.
  set: ""
  prune: false
  confirm: []
  assumeYes: false
  # For the hook's container. The default limit of its memory is 128Mi.
  env: []
  envFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  resources: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Other settings of docs/reference/settings.md, such as "telemetry.log_format: json". Pass secret ones in extraEnv.
settings: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: { cpu: 500m, memory: 2Gi }
  limits: { memory: 2Gi }

# "required" never puts two voters on one machine. Use it in production.
antiAffinity: preferred
# Adds to antiAffinity. The hooks' pods get all but its podAntiAffinity.
affinity: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
podLabels: {}
# These three do not apply to the hooks' pods.
topologySpreadConstraints: []
podAnnotations: {}
serviceAccountAnnotations: {}

# The pods run as user and group 10001, and meet the restricted Pod Security Standard.
# Each field here replaces the default, and null removes it. Helm 4 ignores a null in a parent's values.yaml.
podSecurityContext: {}
containerSecurityContext: {}

# A parent chart shares these with its other dependencies.
#   openshift: true leaves the user and group IDs to OpenShift.
#   imagePullSecrets adds to the list above.
global: {}
