{{/* The environment of the server and of the restore container. */}}
{{- define "quorate.nodeEnv" -}}
{{- $managed := include "quorate.managedEnv" . -}}
{{- $managed -}}
{{- range .Values.extraEnv -}}
{{- if contains (printf "- name: %s\n" .name) $managed -}}
{{- fail (printf "extraEnv: the chart sets %s; remove it" .name) -}}
{{- end -}}
{{- list . | toYaml | nindent 0 -}}
{{- end -}}
{{- end -}}

{{- define "quorate.managedEnv" -}}
{{- $name := include "quorate.name" . -}}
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
  {{- if .Values.restore.survivor }}
  value: {{ include "quorate.allPeers" . | quote }}
# Empty pods wait for the survivor instead of bootstrapping an empty cluster.
- name: QUORATE_JOIN_ONLY
  value: "true"
  {{- else }}
  value: {{ include "quorate.bootstrapPeers" . }}
- name: QUORATE_JOIN_ONLY
  value: unlisted
  {{- end }}
# A pod that restarts with an empty volume replaces its previous member automatically.
- name: QUORATE_AUTO_REPLACE
  value: "true"
{{- if .Values.upgrade.holdFeatureLevel }}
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
{{- if .Values.encryption.existingSecret }}
{{- if hasKey .Values.settings "encryption_key_file" }}
{{- fail "settings.encryption_key_file: cannot be combined with encryption.existingSecret" }}
{{- end }}
- name: QUORATE_ENCRYPTION_KEY_FILE
  value: /run/secrets/quorate-encryption/encryption-keys
{{- end }}
{{- if .Values.backup | values | compact }}
{{- include "quorate.backupEnv" . | nindent 0 }}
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
{{- end -}}

{{/* The volume mounts of the server and of the restore container. */}}
{{- define "quorate.nodeMounts" -}}
- {name: data, mountPath: /data}
- {name: settings, mountPath: /etc/quorate, readOnly: true}
- {name: cluster-secret, mountPath: /run/secrets/quorate, readOnly: true}
- {name: optional-secrets, mountPath: /run/secrets/quorate-optional, readOnly: true}
{{- if .Values.tls.existingSecret }}
- {name: tls, mountPath: /run/secrets/quorate-tls, readOnly: true}
{{- end }}
{{- if .Values.encryption.existingSecret }}
- {name: quorate-encryption, mountPath: /run/secrets/quorate-encryption, readOnly: true}
{{- end }}
{{- if .Values.backup.s3Endpoint }}
- {name: s3-downloads, mountPath: /var/tmp/quorate}
- {name: s3-credentials, mountPath: /run/secrets/quorate-s3, readOnly: true}
{{- else if .Values.backup.existingClaim }}
- {name: backups, mountPath: /backups}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{- toYaml . | nindent 0 }}
{{- end }}
{{- end -}}
