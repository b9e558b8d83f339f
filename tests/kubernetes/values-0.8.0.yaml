# A values file for chart 0.8.0. It sets every section but the monitoring resources, which have no schema in
# the Kubernetes API.
image: {name: example.invalid/quorate, tag: "1.2", pullPolicy: Always, pullSecrets: [{name: pull}]}
replicas: 5
clusterSecret: {value: "0123456789abcdef"}
settings: {log: "info,quorate_raft=debug", max_held_polls: 200000, snapshot_every_bytes: 1GiB}
listenHost: "[::]"
storage: {size: 50Gi, className: fast}
resources: {requests: {cpu: "2", memory: 4Gi}, limits: {memory: 4Gi}}
service: {type: LoadBalancer, annotations: {example.invalid/internal: "true"}}
networkPolicy: {enabled: true}
mcpRegistry: {namespaces: [approved, public]}
scaleDown: {job: always}
podAnnotations: {prometheus.io/scrape: "true"}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: important
upgrade: {holdFeatureLevel: true, timeoutSeconds: 600, minReadySeconds: 10, podAnnotations: {sidecar.istio.io/inject: "false"}}
tls: {existingSecret: certificate}
backup: {url: "s3://backups/quorate", s3Endpoint: "https://s3.example.invalid", existingSecret: s3}
encryption: {existingSecret: keys}
restore: {from: "s3://backups/quorate", before: "2026-03-01 14:30 +08:00", clusterId: 00000000000000ab}
extraVolumes: [{name: ldap, secret: {secretName: ldap}}]
extraVolumeMounts: [{name: ldap, mountPath: /run/secrets/ldap}]
ingress: {enabled: true, host: "*.example.invalid", className: nginx, tlsSecret: console, annotations: {a: b}}
podDisruptionBudget: {enabled: true}
serviceAccountName: quorate
extraEnv: [{name: NO_PROXY, value: .svc}]
podLabels: {team: platform}
podSecurityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000}
containerSecurityContext: {allowPrivilegeEscalation: false}
affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: Exists}]}]}}}
