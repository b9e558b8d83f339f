# Default values. See docs/deployment/kubernetes.md.
# A parent chart may also set `enabled`, for the condition of its dependency.

image:
  # The image built by deploy/build-image.sh. Push it to your registry and set its name here, or
  # load it onto every Kubernetes node.
  name: quorate
  tag: local
  pullPolicy: IfNotPresent
  # Image pull secrets, as [{name: ...}].
  pullSecrets: []

# Number of nodes: 3, 5 or 7. The first three bootstrap the cluster, and the others join automatically.
# When you lower the number, the chart removes the members first (see scaleDown).
# 0 stops the cluster, and keeps its members and volumes. Never use `kubectl scale` on a release.
replicas: 3

# The secret shared by all nodes, at least 16 bytes. Set either existingSecret or value. The chart
# does not generate a secret, because every offline render would produce a different one.
clusterSecret:
  # Name of an existing Secret with the key cluster-secret and, optionally, first-password.
  existingSecret: ""
  # The secret itself. The chart creates the Secret, and Helm stores the value in the release.
  value: ""
  # A second secret that the nodes accept during a rotation. With existingSecret, use the key
  # other-cluster-secret instead.
  other: ""
  # Password of the first administrator, nacos. With existingSecret, use the key first-password instead.
  firstPassword: ""

# Server settings, named as in deploy/quorate.toml. Settings that the chart manages (addresses, peers,
# data_dir and secret files) are rejected. An upgrade restarts the pods to apply a change.
settings:
  log_format: json

# Listen address of the HTTP, gRPC and peer ports. Use "[::]" for IPv6.
listenHost: 0.0.0.0

storage:
  # Volume size per node: at least six times the data, and at least 512 MiB.
  # See docs/deployment/sizing.md.
  size: 10Gi
  # Storage class. Leave it empty to use the default class.
  className: ""

resources:
  # No CPU limit, because a throttled leader misses heartbeats.
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 2Gi}

# The client Service. Peer traffic uses a separate headless Service.
service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  # Node port for HTTP, such as 30848. gRPC gets this port + 1000, where Nacos clients expect it.
  # With 0, Kubernetes chooses two unrelated ports.
  nodePort: 0
  annotations: {}

# The read-only MCP Registry API, on port 9080 of the Service NAME-mcp-registry. It has no authentication.
mcpRegistry:
  # IDs of the Quorate namespaces whose MCP servers are published. An empty list disables the API.
  namespaces: []

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Restricts the peer port to Quorate pods. Requires a network plugin that enforces NetworkPolicy.
  enabled: false

upgrade:
  # Replace outdated pods one at a time after each upgrade and rollback, with a hook Job. If false,
  # pods keep their image and settings until you evict them.
  automatic: true
  # Keep the feature level after an upgrade, so that `helm rollback` works until you run
  # `quorate cluster finish-upgrade`.
  holdFeatureLevel: false
  # Time limit for replacing all pods. Give Helm's --timeout at least one minute per replica.
  timeoutSeconds: 1800
  # Seconds for which all pods must be ready before the next one is replaced. It must cover the time for
  # which DNS records are cached, so that peers find a new pod.
  minReadySeconds: 30
  # Annotations of the hook Jobs' pods, for example to disable a service mesh's sidecar.
  podAnnotations: {}

scaleDown:
  # auto:  a hook Job removes members before a scale-down, and deletes their volume claims. "always"
  #        means the same.
  # never: you do both manually.
  job: auto
  # The URL at which the Job reaches the cluster. The default is the client Service,
  # NAME.NAMESPACE.svc. With TLS, the certificate must be valid for this host.
  server: ""

tls:
  # Name of a Secret with the keys tls.crt and tls.key, such as one from cert-manager. It enables TLS
  # on the HTTP and gRPC ports, and switches the probes and the hook Jobs to HTTPS.
  existingSecret: ""
  # Reject plaintext connections. Set it to false while you migrate clients.
  required: true
  # The key of the CA certificate in that Secret. Use tls.crt for a self-signed certificate, and ""
  # for a public CA.
  caKey: ca.crt

# Scheduled backups, either to S3 or to a shared volume. Set backup_every, backup_keep and the other
# backup settings under settings.
backup:
  # The destination in S3, as s3://BUCKET/PREFIX. Without encryption at rest, it also requires
  # settings.backup_allow_plaintext.
  url: ""
  # URL of the S3 service, such as https://s3.eu-west-1.amazonaws.com.
  s3Endpoint: ""
  # Name of a Secret whose key credentials holds the S3 credentials file.
  existingSecret: ""
  # Role to assume with the token of the pods' service account, instead of using existingSecret.
  roleArn: ""
  # URL of the STS service that receives the token, such as https://sts.eu-west-1.amazonaws.com.
  stsEndpoint: ""
  # Audience of the token. The default is sts.amazonaws.com.
  tokenAudience: ""
  # Name of a PersistentVolumeClaim with the access mode ReadWriteMany, to use instead of S3.
  existingClaim: ""

# Encryption at rest. A new cluster is encrypted from the start. In an existing one, also run
# `quorate encryption rotate`.
encryption:
  # Name of a Secret with the file from `quorate encryption keygen`.
  existingSecret: ""
  # The key of that file in the Secret.
  key: encryption-keys

# Disaster recovery, from a backup or from a surviving pod. Remove these values afterward.
# See docs/deployment/kubernetes-recovery.md.
restore:
  # URL of a backup, or of a destination whose newest backup is used: s3://BUCKET/PREFIX, or
  # file:///backups for backup.existingClaim. It is restored only if all volumes are empty.
  from: ""
  # Use the last backup before this time, such as 2026-03-01T14:30:00Z.
  before: ""
  # Name of the pod whose data becomes the new cluster, instead of a backup.
  survivor: ""
  # ID of the lost cluster. Required with survivor, and if the destination has several clusters.
  clusterId: ""

# Name of an existing service account for the pods, which the role in backup.roleArn trusts.
serviceAccountName: ""

# Additional volumes for settings that name a file, such as issuer_ca_file or ldap_password_file.
extraVolumes: []
extraVolumeMounts: []

# Additional environment variables of the server and the restore container, such as HTTPS_PROXY, as
# [{name: ..., value: ...}] or with valueFrom.
extraEnv: []

# Exposes the console and the HTTP API. gRPC clients need the Service.
ingress:
  enabled: false
  host: ""
  className: ""
  # Name of the Secret with the certificate for the host.
  tlsSecret: ""
  annotations: {}

# These two require the Prometheus Operator. Set labels that your Prometheus selects.
podMonitor:
  enabled: false
  labels: {}
  # With TLS, a name in the certificate. The default is NAME.NAMESPACE.svc.
  serverName: ""
prometheusRule:
  # The rules cover every Quorate cluster that Prometheus scrapes, so enable them in one release.
  enabled: false
  labels: {}

# Security contexts of all pods, including the hooks. A value replaces the whole default:
#   {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532,
#    fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
# Keep fsGroup, which gives access to the volume and the Secrets, unless the platform assigns one.
podSecurityContext: {}
#   {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
containerSecurityContext: {}

# Unless you set podAntiAffinity, the servers prefer separate hosts. The hooks use only nodeAffinity.
affinity: {}

# Labels of all pods, including the hooks.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
