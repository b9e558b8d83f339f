{{- $name := include "quorate.name" . -}}
{{- /* Empty before the first install, and when the chart is rendered offline, as by Argo CD. */ -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if and .Values.replicas .Values.restore.from }}{{ include "quorate.checkRestore" (dict "root" . "live" $live) }}{{ end -}}
{{- /* Only a lowered value may scale down, not one that `kubectl scale` has made outdated. */ -}}
{{- $replicas := int .Values.replicas -}}
{{- $running := int (dig "spec" "replicas" 0 $live) -}}
{{- with dig "metadata" "annotations" "quorate/replicas" "" $live -}}
{{- if and $replicas (lt $replicas $running) (ge $replicas (int .)) -}}
{{- fail (printf "replicas: %s was scaled to %d outside Helm, so %d would remove members. Upgrade with `--set replicas=%d`; to scale down, lower it in the next upgrade" $name $running $replicas $running) -}}
{{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    quorate/replicas: {{ $replicas | quote }}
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
    # Scaling to zero must keep the data. The scale-down hook deletes the claims of removed members.
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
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
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "quorate.selector" . | nindent 20 }}
        {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "quorate.selector" . | nindent 14 }}
      {{- /* A stopped release has no init container, so that its next start counts as a new restore. */}}
      {{- if and .Values.replicas (.Values.restore | values | compact) }}
      initContainers:
        - {{- include "quorate.restoreContainer" . | nindent 10 }}
      {{- end }}
      containers:
        - name: quorate
          image: {{ include "quorate.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          args: [serve]
          env:
            {{- include "quorate.nodeEnv" . | nindent 12 }}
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
            {{- include "quorate.nodeMounts" . | nindent 12 }}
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
              {{- /* A Secret that chart 0.5.0 or earlier wrote can hold a retired secret under this key, and Helm cannot remove it. */}}
              {{- if or .Values.clusterSecret.existingSecret .Values.clusterSecret.other }}
              - {key: other-cluster-secret, path: other-cluster-secret}
              {{- end }}
        {{- if .Values.tls.existingSecret }}
        - {{- include "quorate.tlsVolume" . | nindent 10 }}
        {{- end }}
        {{- with .Values.encryption.existingSecret }}
        - name: quorate-encryption
          secret:
            secretName: {{ . | quote }}
            defaultMode: 0440
            items:
              - {key: {{ $.Values.encryption.key | quote }}, path: encryption-keys}
        {{- end }}
        {{- if .Values.backup.s3Endpoint }}
        - name: s3-downloads
          emptyDir: {}
        {{- end }}
        {{- if .Values.backup.roleArn }}
        - name: s3-credentials
          projected:
            sources:
              - serviceAccountToken:
                  path: token
                  audience: {{ .Values.backup.tokenAudience | default "sts.amazonaws.com" | quote }}
        {{- else if .Values.backup.existingSecret }}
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
