# A three-node Quorate cluster. See docs/deployment/kubernetes.md.
#
# Before you apply this file, create a Secret with the cluster secret and the password of the first
# administrator, nacos:
#
#   kubectl create secret generic quorate-cluster \
#     --from-literal=cluster-secret="$(head -c 32 /dev/urandom | od -An -tx1 | tr -d ' \n')" \
#     --from-literal=first-password="$(head -c 12 /dev/urandom | od -An -tx1 | tr -d ' \n')"
#   kubectl apply -f quorate.yaml
#
# Build the image with deploy/build-image.sh. Push it to your registry or load it onto every
# Kubernetes node, and set its name in the StatefulSet below.
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: server
data:
  # Any setting from deploy/quorate.toml that the StatefulSet does not set in its environment.
  # Run restart.sh --all to apply a change.
  quorate.toml: |
    log_format = "json"
---
# Headless Service that gives each pod a DNS name. It includes unready pods, because the nodes must
# reach each other to become ready. Clients with a server list also use these names.
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  labels: &labels
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: server
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: peer, port: 7848, targetPort: peer, appProtocol: tcp}
    - {name: http, port: 8848, targetPort: http}
    - {name: grpc, port: 9848, targetPort: grpc, appProtocol: tcp}
---
# Client Service. Routes to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: &labels
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: server
spec:
  type: ClusterIP
  selector: *labels
  ports:
    - {name: http, port: 8848, targetPort: http}
    # Nacos clients expect gRPC at the HTTP port + 1000. `appProtocol` keeps a service mesh from
    # pooling their connections.
    - {name: grpc, port: 9848, targetPort: grpc, appProtocol: tcp}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels: &labels
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: server
spec:
  # One unavailable pod always leaves a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: &labels
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: server
spec:
  # Use 3, 5 or 7, or 0 to stop the cluster. To shrink it, first remove the members, and afterward
  # delete their volume claims (docs/deployment/kubernetes.md, "Scale down").
  replicas: 3
  serviceName: quorate-peers
  # Bootstrap and recovery from a full outage require the pods to start together.
  podManagementPolicy: Parallel
  # Use restart.sh to replace pods. A built-in rolling update could take down a second pod and lose quorum.
  updateStrategy:
    type: OnDelete
  # Lets cached DNS records expire, so that peers find a new pod before the next one is replaced.
  minReadySeconds: 30
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    # Scaling to zero must keep the data.
    whenScaled: Retain
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      # Service link variables would start with QUORATE_ and collide with the settings.
      enableServiceLinks: false
      # Covers the preStop hook (a few seconds) and the shutdown (up to 10 s).
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: *labels
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: quorate
          image: quorate:local
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          args: [serve]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: QUORATE_CONFIG
              value: /etc/quorate/quorate.toml
            - name: QUORATE_DATA_DIR
              value: /data
            - name: QUORATE_HTTP_LISTEN
              value: 0.0.0.0:8848
            - name: QUORATE_GRPC_LISTEN
              value: 0.0.0.0:9848
            - name: QUORATE_PEER_LISTEN
              value: 0.0.0.0:7848
            # The DNS name is stable when the pod's IP changes. Peers resolve it for every new connection.
            - name: QUORATE_ADVERTISE
              value: $(POD_NAME).quorate-peers:7848
            - name: QUORATE_ADVERTISE_HTTP
              value: $(POD_NAME).quorate-peers.$(POD_NAMESPACE).svc:8848
            - name: QUORATE_ADVERTISE_GRPC
              value: $(POD_NAME).quorate-peers.$(POD_NAMESPACE).svc:9848
            # The three bootstrap nodes, regardless of the replica count. Additional pods join the cluster.
            - name: QUORATE_PEERS
              value: quorate-0.quorate-peers:7848,quorate-1.quorate-peers:7848,quorate-2.quorate-peers:7848
            - name: QUORATE_JOIN_ONLY
              value: unlisted
            # A pod that restarts with an empty volume replaces its previous member automatically.
            - name: QUORATE_AUTO_REPLACE
              value: "true"
            - name: QUORATE_CLUSTER_SECRET_FILE
              value: /run/secrets/quorate/cluster-secret
            - name: QUORATE_FIRST_PASSWORD_FILE
              value: /run/secrets/quorate-optional/first-password
            - name: QUORATE_OTHER_CLUSTER_SECRET_FILE
              value: /run/secrets/quorate-optional/other-cluster-secret
          ports:
            - {name: http, containerPort: 8848}
            - {name: grpc, containerPort: 9848}
            - {name: peer, containerPort: 7848}
          # Allows up to 10 minutes to open a large data directory.
          startupProbe:
            httpGet: {path: /v1/console/health/liveness, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Checks only that the process responds. A restart would not fix a loss of quorum.
          livenessProbe:
            httpGet: {path: /v1/console/health/liveness, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means that the node is a voter, has a leader and has caught up. A node that is still
          # replacing a lost one must not count toward the disruption budget. Three failures take
          # longer than an election, so a leader change does not remove all endpoints.
          readinessProbe:
            httpGet: {path: "/v1/console/health/readiness?voter=true", port: http}
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                # Does nothing on a follower. SIGTERM retries the transfer.
                command: [/quorate, cluster, transfer-leader, --from-self]
          # No CPU limit, because a throttled leader misses heartbeats.
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /etc/quorate, readOnly: true}
            - {name: cluster-secret, mountPath: /run/secrets/quorate, readOnly: true}
            - {name: optional-secrets, mountPath: /run/secrets/quorate-optional, readOnly: true}
      volumes:
        - name: settings
          configMap:
            name: quorate
        - name: cluster-secret
          secret:
            secretName: quorate-cluster
            defaultMode: 0440
            items:
              - {key: cluster-secret, path: cluster-secret}
        # If first-password is absent, create the administrator with `quorate user add`.
        # other-cluster-secret is present only during a secret rotation.
        - name: optional-secrets
          secret:
            secretName: quorate-cluster
            defaultMode: 0440
            optional: true
            items:
              - {key: first-password, path: first-password}
              - {key: other-cluster-secret, path: other-cluster-secret}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
