{{/* Labels of a hook. A separate component label keeps its pods out of the Services. */}}
{{- define "quorate.hookLabels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .name }}
{{- end -}}

{{/* Metadata of a hook. Takes root, name, events and an optional weight. */}}
{{- define "quorate.hookMetadata" -}}
metadata:
  name: {{ include "quorate.name" .root }}-{{ .name }}
  labels:
    {{- include "quorate.hookLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: {{ .weight | default 0 | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}

{{/* A hook Job, up to its container's arguments. Takes root, name, events and a deadline in seconds. */}}
{{- define "quorate.hookJob" -}}
apiVersion: batch/v1
kind: Job
{{ include "quorate.hookMetadata" . }}
spec:
  backoffLimit: {{ ternary 0 3 (eq .name "restart") }}
  activeDeadlineSeconds: {{ .seconds }}
  template:
    metadata:
      labels:
        {{- include "quorate.hookLabels" . | nindent 8 }}
        {{- with .root.Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .root.Values.upgrade.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ include "quorate.name" .root }}-upgrade
      enableServiceLinks: false
      {{- with .root.Values.image.pullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .root.Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- /* With the servers' anti-affinity, a hook would need a host without a server. */}}
      {{- with get (.root.Values.affinity | default dict) "nodeAffinity" }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      {{- with .root.Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "quorate.podSecurity" .root | nindent 8 }}
      containers:
        - name: {{ .name }}
          image: {{ include "quorate.image" .root }}
          imagePullPolicy: {{ .root.Values.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            {{- include "quorate.containerSecurity" .root | nindent 12 }}
{{- end -}}
