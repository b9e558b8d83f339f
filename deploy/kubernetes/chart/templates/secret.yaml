{{- if .Values.clusterSecret.value }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "quorate.secretName" . }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
type: Opaque
# With stringData, the API server would keep a key after its value is cleared.
data:
  cluster-secret: {{ .Values.clusterSecret.value | b64enc | quote }}
  {{- with .Values.clusterSecret.other }}
  other-cluster-secret: {{ . | b64enc | quote }}
  {{- end }}
  {{- with .Values.clusterSecret.firstPassword }}
  first-password: {{ . | b64enc | quote }}
  {{- end }}
{{- end }}
