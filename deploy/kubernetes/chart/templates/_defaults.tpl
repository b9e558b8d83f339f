{{/* Defaults of the optional sections. A section is missing after `--set restore=null`, and can be after
`helm upgrade --reuse-values`, which does not read values.yaml. */}}
{{- define "quorate.sectionDefaults" -}}
upgrade: {automatic: true, timeoutSeconds: 1800, minReadySeconds: 30}
tls: {existingSecret: "", required: true, caKey: ca.crt}
ingress: {enabled: false}
backup: {url: "", s3Endpoint: "", existingSecret: "", existingClaim: ""}
encryption: {existingSecret: "", key: encryption-keys}
restore: {from: "", before: "", clusterId: "", survivor: ""}
mcpRegistry: {namespaces: []}
podMonitor: {enabled: false}
prometheusRule: {enabled: false}
{{- end -}}

{{/* Adds the missing ones to .Values. `merge` would also overwrite false and "". */}}
{{- define "quorate.addDefaults" -}}
{{- range $section, $defaults := include "quorate.sectionDefaults" . | fromYaml -}}
{{- $values := get $.Values $section | default dict -}}
{{- range $key, $value := $defaults -}}
{{- if not (hasKey $values $key) }}{{ $_ := set $values $key $value }}{{ end -}}
{{- end -}}
{{- $_ := set $.Values $section $values -}}
{{- end -}}
{{- end -}}
