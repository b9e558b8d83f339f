{{- $name := include "quorate.name" . -}}
{{- $job := printf "quorate/%s/%s" .Release.Namespace $name -}}
{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      {{- if .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ .Values.podMonitor.serverName | default (printf "%s.%s.svc" $name .Release.Namespace) }}
        {{- with .Values.tls.caKey }}
        ca:
          secret: {name: {{ $.Values.tls.existingSecret | quote }}, key: {{ . | quote }}}
        {{- end }}
        {{- if include "quorate.mutualTls" . }}
        cert:
          secret: {name: {{ .Values.tls.existingSecret | quote }}, key: tls.crt}
        keySecret: {name: {{ .Values.tls.existingSecret | quote }}, key: tls.key}
        {{- end }}
      {{- end }}
      # The alerts and the dashboard treat each job as one cluster. A pod keeps its name, but not its address.
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
