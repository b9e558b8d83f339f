{{- /* Removes members before their pods are deleted, so that they do not remain as unreachable voters.
Starts from the current replica count, or from the schema's maximum if scaleDown.job is "always". */ -}}
{{- $name := include "quorate.name" . -}}
{{- $most := 7 -}}
{{- $now := 0 -}}
{{- if eq .Values.scaleDown.job "always" -}}
{{- $now = $most -}}
{{- else if and .Release.IsUpgrade (eq .Values.scaleDown.job "auto") -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $now = min (int .spec.replicas) $most | int -}}
{{- end -}}
{{- end -}}
{{- if gt $now (int .Values.replicas) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: {{ .Release.Name }}
    app.kubernetes.io/component: scale-down
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels:
        # A separate component label keeps this pod out of the Services.
        app.kubernetes.io/name: quorate
        app.kubernetes.io/instance: {{ .Release.Name }}
        app.kubernetes.io/component: scale-down
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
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
      containers:
        - name: remove
          image: {{ include "quorate.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Highest ordinal first. --if-present skips addresses that are not members.
          args:
            - cluster
            - --server=http://{{ $name }}:8848
            - --cluster-secret-file=/run/secrets/quorate/cluster-secret
            - remove
            - --if-present
            {{- range $ordinal := untilStep (int (sub $now 1)) (int (sub .Values.replicas 1)) -1 }}
            - {{ printf "%s-%d.%s-peers:7848" $name $ordinal $name }}
            {{- end }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            {{- include "quorate.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: cluster-secret, mountPath: /run/secrets/quorate, readOnly: true}
      volumes:
        - {{- include "quorate.secretVolume" . | nindent 10 }}
{{- end }}
