{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorate.name" . }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "quorate.selector" . | nindent 14 }}
      ports:
        - {protocol: TCP, port: peer}
    - ports:
        - {protocol: TCP, port: http}
        - {protocol: TCP, port: grpc}
        {{- if .Values.mcpRegistry.namespaces }}
        - {protocol: TCP, port: mcp-registry}
        {{- end }}
{{- end }}
