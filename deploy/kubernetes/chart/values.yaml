# Default values. See docs/deployment/kubernetes.md.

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
# data_dir and secret files) are rejected. Run deploy/kubernetes/restart.sh to apply a change.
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
  annotations: {}

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Restricts the peer port to Quorate pods. Requires a network plugin that enforces NetworkPolicy.
  enabled: false

scaleDown:
  # When to run the Job that removes members before a scale-down:
  #   auto:   when the running StatefulSet has more replicas than requested.
  #   always: before every upgrade and rollback, for tools that render the chart offline. The Job
  #           does nothing if there are no members to remove.
  #   never:  you remove the members manually before the upgrade.
  job: auto

podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
