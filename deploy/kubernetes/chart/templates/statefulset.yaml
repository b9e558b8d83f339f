{{- $name := include "quorate.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # Bootstrap and recovery from a full outage require the pods to start together.
  podManagementPolicy: Parallel
  # The restart hook replaces the pods. A built-in rolling update could take down a second pod and lose quorum.
  updateStrategy:
    type: OnDelete
  # Lets cached DNS records expire, so that peers find a new pod before the next one is replaced.
  minReadySeconds: {{ .Values.upgrade.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    # The ID of a removed node can never rejoin, so a later scale-up needs an empty volume.
    whenScaled: Delete
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.selector" . | nindent 8 }}
      annotations:
        # Nodes read settings only at startup. The checksum marks pods as outdated when settings change.
        checksum/settings: {{ include "quorate.settings" . | sha256sum }}
        {{- with .Values.clusterSecret.value }}
        checksum/cluster-secret: {{ list . $.Values.clusterSecret.other | toJson | sha256sum }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      # Service link variables would start with QUORATE_ and collide with the settings.
      enableServiceLinks: false
      # Covers the preStop hook (a few seconds) and the shutdown (up to 10 s).
      terminationGracePeriodSeconds: 30
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "quorate.podSecurity" . | nindent 8 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "quorate.selector" . | nindent 20 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "quorate.selector" . | nindent 14 }}
      containers:
        - name: quorate
          image: {{ include "quorate.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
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
              value: {{ printf "%s:8848" .Values.listenHost | quote }}
            - name: QUORATE_GRPC_LISTEN
              value: {{ printf "%s:9848" .Values.listenHost | quote }}
            - name: QUORATE_PEER_LISTEN
              value: {{ printf "%s:7848" .Values.listenHost | quote }}
            # The DNS name is stable when the pod's IP changes. Peers resolve it for every new connection.
            - name: QUORATE_ADVERTISE
              value: $(POD_NAME).{{ $name }}-peers:7848
            - name: QUORATE_ADVERTISE_HTTP
              value: $(POD_NAME).{{ $name }}-peers.$(POD_NAMESPACE).svc:8848
            - name: QUORATE_ADVERTISE_GRPC
              value: $(POD_NAME).{{ $name }}-peers.$(POD_NAMESPACE).svc:9848
            # The three bootstrap nodes, regardless of the replica count. Additional pods join the cluster.
            - name: QUORATE_PEERS
              value: {{ include "quorate.bootstrapPeers" . }}
            - name: QUORATE_JOIN_ONLY
              value: unlisted
            # A pod that restarts with an empty volume replaces its previous member automatically.
            - name: QUORATE_AUTO_REPLACE
              value: "true"
            {{- if .Values.upgrade.holdFeatureLevel }}
            # An older image ignores an unknown variable, but rejects an unknown key in the settings file.
            - name: QUORATE_HOLD_FEATURE_LEVEL
              value: "true"
            {{- end }}
            - name: QUORATE_CLUSTER_SECRET_FILE
              value: /run/secrets/quorate/cluster-secret
            - name: QUORATE_FIRST_PASSWORD_FILE
              value: /run/secrets/quorate-optional/first-password
            - name: QUORATE_OTHER_CLUSTER_SECRET_FILE
              value: /run/secrets/quorate-optional/other-cluster-secret
            {{- if .Values.tls.existingSecret }}
            {{- range list "tls" "tls_certificate_file" "tls_key_file" }}
            {{- if hasKey $.Values.settings . }}
            {{- fail (printf "settings.%s: cannot be combined with tls.existingSecret; use the tls values" .) }}
            {{- end }}
            {{- end }}
            - name: QUORATE_TLS_CERTIFICATE_FILE
              value: /run/secrets/quorate-tls/tls.crt
            - name: QUORATE_TLS_KEY_FILE
              value: /run/secrets/quorate-tls/tls.key
            {{- if .Values.tls.required }}
            - name: QUORATE_TLS
              value: required
            {{- end }}
            {{- else if eq (toString .Values.settings.tls) "required" }}
            {{- fail "settings.tls: the probes would fail; set tls.existingSecret instead" }}
            {{- end }}
            {{- if .Values.backup | values | compact }}
            {{- include "quorate.backupEnv" . | nindent 12 }}
            {{- end }}
            {{- with .Values.mcpRegistry.namespaces }}
            {{- if eq (toString $.Values.settings.ai_registry) "false" }}
            {{- fail "mcpRegistry.namespaces: requires the AI registry; remove settings.ai_registry" }}
            {{- end }}
            - name: QUORATE_MCP_REGISTRY_LISTEN
              value: {{ printf "%s:9080" $.Values.listenHost | quote }}
            - name: QUORATE_MCP_REGISTRY_NAMESPACES
              value: {{ join "," . | quote }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8848}
            - {name: grpc, containerPort: 9848}
            - {name: peer, containerPort: 7848}
            {{- if .Values.mcpRegistry.namespaces }}
            - {name: mcp-registry, containerPort: 9080}
            {{- end }}
          # Allows up to 10 minutes to open a large data directory.
          startupProbe:
            {{- include "quorate.probe" (dict "root" . "check" "liveness") | nindent 12 }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Checks only that the process responds. A restart would not fix a loss of quorum.
          livenessProbe:
            {{- include "quorate.probe" (dict "root" . "check" "liveness") | nindent 12 }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means that the node is a voter, has a leader and has caught up. A node that is still
          # replacing a lost one must not count toward the disruption budget. Three failures take
          # longer than an election, so a leader change does not remove all endpoints.
          readinessProbe:
            {{- include "quorate.probe" (dict "root" . "check" "readiness") | nindent 12 }}
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                # Does nothing on a follower. SIGTERM retries the transfer.
                command: [/quorate, cluster, transfer-leader, --from-self]
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            {{- include "quorate.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /etc/quorate, readOnly: true}
            - {name: cluster-secret, mountPath: /run/secrets/quorate, readOnly: true}
            - {name: optional-secrets, mountPath: /run/secrets/quorate-optional, readOnly: true}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /run/secrets/quorate-tls, readOnly: true}
            {{- end }}
            {{- if .Values.backup.existingSecret }}
            - {name: s3-credentials, mountPath: /run/secrets/quorate-s3, readOnly: true}
            {{- else if .Values.backup.existingClaim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: settings
          configMap:
            name: {{ $name }}
        - {{- include "quorate.secretVolume" . | nindent 10 }}
        # If first-password is absent, create the administrator with `quorate user add`.
        # other-cluster-secret is present only during a secret rotation.
        - name: optional-secrets
          secret:
            secretName: {{ include "quorate.secretName" . }}
            defaultMode: 0440
            optional: true
            items:
              - {key: first-password, path: first-password}
              - {key: other-cluster-secret, path: other-cluster-secret}
        {{- if .Values.tls.existingSecret }}
        - {{- include "quorate.tlsVolume" . | nindent 10 }}
        {{- end }}
        {{- if .Values.backup.existingSecret }}
        - name: s3-credentials
          secret:
            secretName: {{ .Values.backup.existingSecret | quote }}
            defaultMode: 0440
        {{- else if .Values.backup.existingClaim }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ .Values.backup.existingClaim | quote }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
