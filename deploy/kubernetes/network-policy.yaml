# Optional. Restricts the peer port to Quorate pods and leaves the client ports open.
# Requires a network plugin that enforces NetworkPolicy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
  labels: &labels
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/component: server
spec:
  podSelector:
    matchLabels: *labels
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: *labels
      ports:
        - {protocol: TCP, port: peer}
    - ports:
        - {protocol: TCP, port: http}
        - {protocol: TCP, port: grpc}
