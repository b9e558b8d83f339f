{{/* The environment variables for the backup values. */}}
{{- define "quorate.backupEnv" -}}
{{- $backup := .Values.backup -}}
{{- range list "backup_url" "backup_s3_endpoint" "backup_s3_credentials_file" -}}
{{- if hasKey $.Values.settings . -}}
{{- fail (printf "settings.%s: cannot be combined with the backup values" .) -}}
{{- end -}}
{{- end -}}
{{- if $backup.existingClaim -}}
{{- if or $backup.url $backup.s3Endpoint $backup.existingSecret -}}
{{- fail "backup: set either existingClaim or the S3 values, not both" -}}
{{- end -}}
- name: QUORATE_BACKUP_URL
  value: file:///backups
{{- else -}}
- name: QUORATE_BACKUP_URL
  value: {{ required "backup.url: required for backups to S3" $backup.url | quote }}
- name: QUORATE_BACKUP_S3_ENDPOINT
  value: {{ required "backup.s3Endpoint: required with backup.url" $backup.s3Endpoint | quote }}
{{- $_ := required "backup.existingSecret: required with backup.url" $backup.existingSecret }}
- name: QUORATE_BACKUP_S3_CREDENTIALS_FILE
  value: /run/secrets/quorate-s3/credentials
{{- end -}}
{{- end -}}
