#!/usr/bin/env bash
# Performs a rolling restart to apply a new image or new settings. Replaces each pod only while all
# other pods are available.
#
#   deploy/kubernetes/restart.sh [--all] [--namespace NAMESPACE] [STATEFULSET]     default: quorate
#
# Skips pods that already have the StatefulSet's latest template. Use --all to replace them too, for
# example after changing the settings in the plain manifests or a secret. The script waits
# indefinitely for an unavailable pod. You can interrupt it and run it again.
#
# Pods are evicted rather than deleted, so the PodDisruptionBudget protects the quorum. A
# RollingUpdate would ignore it (docs/deployment/kubernetes.md, "Upgrade or restart").
#
# KUBECTL   kubectl command and flags; default: kubectl
set -euo pipefail

all=false namespace=() set=quorate
while [ $# -gt 0 ]; do
  case $1 in
    --all) all=true ;;
    -n | --namespace) namespace=(--namespace "${2:?a namespace}") && shift ;;
    -*) sed -n '2,/^set/s/^# \{0,1\}//p' "$0" && exit 2 ;;
    *) set=$1 ;;
  esac
  shift
done
read -ra kubectl <<<"${KUBECTL:-kubectl}"
PAUSE=${PAUSE:-2}

# Older Bash versions treat an empty array as unset.
kube() { "${kubectl[@]}" ${namespace[@]+"${namespace[@]}"} "$@"; }
field() { kube get "$1" "$2" --output "jsonpath={$3}"; }
log() { echo "$(date +%T) $*"; }

# until_true DESCRIPTION COMMAND...: retries the command, and logs once that it is waiting.
until_true() {
  local description=$1 is_logged=false
  shift
  until "$@"; do
    $is_logged || log "waiting for $description"
    is_logged=true
    sleep "$PAUSE"
  done
}

is_observed() {
  [ "$(field statefulset "$set" .status.observedGeneration)" = "$(field statefulset "$set" .metadata.generation)" ]
}
until_true 'Kubernetes to observe the change' is_observed
replicas=$(field statefulset "$set" .spec.replicas)
update_revision=$(field statefulset "$set" .status.updateRevision)
pod_namespace=$(field statefulset "$set" .metadata.namespace)

# A pod is available after minReadySeconds, which covers the time that DNS records are cached.
all_available() { [ "$(field statefulset "$set" .status.availableReplicas)" = "$replicas" ]; }
is_ready() { [ "$(field pod "$1" '.status.conditions[?(@.type=="Ready")].status')" = True ]; }
# Retries only if the disruption budget blocks the eviction. Any other error is fatal.
evict() {
  local error_text
  if error_text=$(request_eviction "$1" 2>&1); then return; fi
  case $error_text in
    *"disruption budget"* | *TooManyRequests*) return 1 ;;
    *) echo "$error_text" >&2 && exit 1 ;;
  esac
}
request_eviction() {
  printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s","namespace":"%s"}}' "$1" "$pod_namespace" |
    kube create --raw "/api/v1/namespaces/$pod_namespace/pods/$1/eviction" --filename - >/dev/null
}
is_replaced() { local now; now=$(field pod "$1" .metadata.uid 2>/dev/null) && [ -n "$now" ] && [ "$now" != "$2" ]; }

replace() {
  local pod=$1 before
  before=$(field pod "$pod" .metadata.uid)
  if [ "$(field statefulset "$set" .status.readyReplicas)" -gt 0 ] 2>/dev/null; then
    until_true "permission to evict $pod" evict "$pod"
  else
    # With no ready pod there is no quorum to protect, and the eviction would never be allowed.
    kube delete pod "$pod" --wait=false >/dev/null
  fi
  log "replacing $pod"
  until_true "the new $pod" is_replaced "$pod" "$before"
}

old=()
for ((number = replicas - 1; number >= 0; number--)); do
  pod=$set-$number
  if ! $all && [ "$(field pod "$pod" '.metadata.labels.controller-revision-hash')" = "$update_revision" ]; then continue; fi
  # Replace an unready pod first: it serves no clients, and may need the new template to start.
  if is_ready "$pod"; then old+=("$pod"); else replace "$pod"; fi
done
for pod in ${old[@]+"${old[@]}"}; do
  until_true "all $replicas pods" all_available
  replace "$pod"
done
until_true "all $replicas pods" all_available
log "all $replicas pods of $set are up to date"
