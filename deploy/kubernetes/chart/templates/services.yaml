# Headless Service that gives each pod a DNS name. It includes unready pods, because the nodes must
# reach each other to become ready. Clients with a server list also use these names.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}-peers
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 7848, targetPort: peer, appProtocol: tcp}
    - {name: http, port: 8848, targetPort: http{{ if .Values.tls.existingSecret }}, appProtocol: tcp{{ end }}}
    - {name: grpc, port: 9848, targetPort: grpc, appProtocol: tcp}
---
# Client Service. Routes to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- $nodePort := int .Values.service.nodePort }}
  {{- if and $nodePort (eq .Values.service.type "ClusterIP") }}
  {{- fail "service.nodePort: requires service.type NodePort or LoadBalancer" }}
  {{- end }}
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8848, targetPort: http{{ if .Values.tls.existingSecret }}, appProtocol: tcp{{ end }}{{ with $nodePort }}, nodePort: {{ . }}{{ end }}}
    # Nacos clients expect gRPC at the HTTP port + 1000. `appProtocol` keeps a service mesh from
    # pooling their connections.
    - {name: grpc, port: 9848, targetPort: grpc, appProtocol: tcp{{ with $nodePort }}, nodePort: {{ add . 1000 }}{{ end }}}
{{- if .Values.mcpRegistry.namespaces }}
---
# The MCP Registry API has no authentication, so a client Service of type LoadBalancer must not expose it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}-mcp-registry
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: mcp-registry, port: 9080, targetPort: mcp-registry}
{{- end }}
