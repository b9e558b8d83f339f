{{/* Base name of all objects: the release name, plus the chart name if the release name lacks it.
Limited to 40 characters so that suffixes (-peers, -scale-down, an ordinal) fit in a DNS label. */}}
{{- define "quorate.name" -}}
{{- include "quorate.addDefaults" . -}}
{{- $chart := default .Chart.Name .Values.nameOverride -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) -}}
{{- if gt (len $name) 40 -}}
{{- fail (printf "%q is longer than 40 characters: use a shorter release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Selector labels. Do not change them: a StatefulSet's selector is immutable. */}}
{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: server
{{- end -}}

{{- define "quorate.labels" -}}
{{ include "quorate.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{- define "quorate.image" -}}
{{ printf "%s:%s" .Values.image.name .Values.image.tag }}
{{- end -}}

{{- define "quorate.secretName" -}}
{{- $secret := .Values.clusterSecret -}}
{{- if and $secret.existingSecret $secret.value -}}
{{- fail "clusterSecret: set existingSecret or value, not both" -}}
{{- else if $secret.existingSecret -}}
{{- $secret.existingSecret -}}
{{- else if $secret.value -}}
{{- printf "%s-cluster" (include "quorate.name" .) -}}
{{- else -}}
{{- fail "clusterSecret: required; set existingSecret (a Secret with the key cluster-secret) or value (at least 16 bytes)" -}}
{{- end -}}
{{- end -}}

{{/* Peer addresses of the three bootstrap nodes, regardless of the replica count. */}}
{{- define "quorate.bootstrapPeers" -}}
{{- $name := include "quorate.name" . -}}
{{- range $ordinal := until 3 -}}
{{- if $ordinal }},{{ end -}}
{{- printf "%s-%d.%s-peers:7848" $name $ordinal $name -}}
{{- end -}}
{{- end -}}

{{/* Renders quorate.toml. Helm parses numbers as floats, so they are converted back to integers. */}}
{{- define "quorate.settings" -}}
{{- range $key, $value := .Values.settings -}}
{{- if kindIs "string" $value }}
{{ $key }} = {{ $value | toJson }}
{{- else if kindIs "bool" $value }}
{{ $key }} = {{ $value }}
{{- else }}
{{ $key }} = {{ int64 $value }}
{{- end }}
{{- end }}
{{ end -}}

{{/* Security contexts of all pods and containers. The defaults are not in values.yaml, because
`--reuse-values` does not read that file, and removing a key from it would take a null. */}}
{{- define "quorate.podSecurity" -}}
{{- with .Values.podSecurityContext -}}
{{- toYaml . -}}
{{- else -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end -}}
{{- end -}}

{{- define "quorate.containerSecurity" -}}
{{- with .Values.containerSecurityContext -}}
{{- toYaml . -}}
{{- else -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}
{{- end -}}

{{- define "quorate.secretVolume" -}}
name: cluster-secret
secret:
  secretName: {{ include "quorate.secretName" . }}
  defaultMode: 0440
  items:
    - {key: cluster-secret, path: cluster-secret}
{{- end -}}

{{- define "quorate.tlsVolume" -}}
name: tls
secret:
  secretName: {{ .Values.tls.existingSecret | quote }}
  defaultMode: 0440
{{- end -}}

{{/* Not empty if clients must present a certificate, which the kubelet's HTTP probes cannot do. */}}
{{- define "quorate.mutualTls" -}}
{{- if and .Values.tls.existingSecret .Values.settings.tls_client_ca_file }}true{{ end -}}
{{- end -}}

{{/* The action of a probe. Takes root and a check, which is liveness or readiness. */}}
{{- define "quorate.probe" -}}
{{- if not (include "quorate.mutualTls" .root) -}}
httpGet: {path: "/v1/console/health/{{ ternary "readiness?voter=true" "liveness" (eq .check "readiness") }}", port: http{{ if .root.Values.tls.existingSecret }}, scheme: HTTPS{{ end }}}
{{- else if eq .check "readiness" -}}
exec: {command: [/quorate, health, --voter]}
{{- else -}}
tcpSocket: {port: http}
{{- end -}}
{{- end -}}
