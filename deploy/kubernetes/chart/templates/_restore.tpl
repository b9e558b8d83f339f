{{/* Peer addresses of all pods, in the order of their ordinals. */}}
{{- define "quorate.allPeers" -}}
{{- $name := include "quorate.name" . -}}
{{- range $ordinal := until (int (max 3 .Values.replicas)) -}}
{{- if $ordinal }},{{ end -}}
{{- printf "%s-%d.%s-peers:7848" $name $ordinal $name -}}
{{- end -}}
{{- end -}}

{{/* The init container for the restore values. It changes nothing once the new cluster exists. */}}
{{- define "quorate.restoreContainer" -}}
{{- $restore := .Values.restore -}}
name: restore
image: {{ include "quorate.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
args:
  - kubernetes
  {{- if $restore.survivor }}
  {{- if or $restore.from $restore.before }}{{ fail "restore: set either from or survivor, not both" }}{{ end }}
  {{- $_ := required "restore.clusterId: required with restore.survivor" $restore.clusterId }}
  {{- $peer := printf "%s.%s-peers:7848" $restore.survivor (include "quorate.name" .) }}
  {{- if and .Values.replicas (not (include "quorate.allPeers" . | splitList "," | has $peer)) }}
  {{- fail (printf "restore.survivor: %q is not a pod of this release" $restore.survivor) }}
  {{- end }}
  - recover
  - {{ $peer | quote }}
  {{- else }}
  - restore
  - {{ required "restore.from: required with the other restore values" $restore.from | quote }}
  {{- if and (hasPrefix "s3:" $restore.from) (not .Values.backup.s3Endpoint) }}
  {{- fail "restore.from: an s3:// URL requires backup.s3Endpoint and the credentials" }}
  {{- end }}
  - --pods={{ include "quorate.allPeers" . }}
  {{- end }}
  {{- with $restore.before }}
  - {{ printf "--before=%s" . | quote }}
  {{- end }}
  {{- with $restore.clusterId }}
  - --cluster-id={{ . }}
  {{- end }}
env:
  {{- include "quorate.nodeEnv" . | nindent 2 }}
{{- with .Values.resources }}
resources:
  {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  {{- include "quorate.containerSecurity" . | nindent 2 }}
volumeMounts:
  {{- include "quorate.nodeMounts" . | nindent 2 }}
{{- end -}}

{{/* The arguments that select a backup, given a list of init containers. Empty if none restores one. */}}
{{- define "quorate.restoreSource" -}}
{{- range . -}}
{{- $args := join " " .args -}}
{{- if hasPrefix "kubernetes restore " $args }}{{ regexReplaceAll " --pods=[^ ]*" $args "" }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* Fails if a new restore would do nothing, because the pods have volumes. The init container cannot
fail for that reason: it runs again at every start. Takes root and live, the existing StatefulSet. */}}
{{- define "quorate.checkRestore" -}}
{{- $name := include "quorate.name" .root -}}
{{- $requested := include "quorate.restoreSource" (include "quorate.restoreContainer" .root | fromYaml | list) -}}
{{- $previous := include "quorate.restoreSource" (dig "spec" "template" "spec" "initContainers" list .live) -}}
{{- $isServing := dig "status" "readyReplicas" 0 .live -}}
{{- /* After a failed restore, no pod is ready, and the volumes have no cluster. */ -}}
{{- $isRepeated := and $previous (or (eq $previous $requested) (not $isServing)) -}}
{{- if not $isRepeated -}}
{{- $claims := list -}}
{{- range until (int .root.Values.replicas) -}}
{{- with (lookup "v1" "PersistentVolumeClaim" $.root.Release.Namespace (printf "data-%s-%d" $name .)).metadata -}}
{{- /* A claim that was provisioned ahead lacks the StatefulSet's labels. */ -}}
{{- $wasUsed := eq (dig "labels" "app.kubernetes.io/component" "" .) "server" -}}
{{- if or $isServing (and $wasUsed (not .deletionTimestamp)) }}{{ $claims = append $claims .name }}{{ end -}}
{{- end -}}
{{- end -}}
{{- with $claims -}}
{{- $stop := ternary "" "stop the pods with `helm upgrade --reset-then-reuse-values --set replicas=0`, then " (empty (dig "spec" "replicas" 0 $.live)) -}}
{{- fail (printf "restore.from: a backup is restored only into new volumes. To discard the current data, %srun `kubectl -n %s delete pvc %s`, and repeat this command. To keep the data, remove the restore values with `--set restore=null`" $stop $.root.Release.Namespace (join " " .)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
