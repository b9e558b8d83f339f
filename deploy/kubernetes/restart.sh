#!/usr/bin/env bash
# Replaces the pods one by one, for a new image or new settings: each once all the others are there.
#
#   deploy/kubernetes/restart.sh [--all] [--namespace NAMESPACE] [STATEFULSET]     default: quorate
#
# Pods that have the StatefulSet's newest template are left alone; --all replaces them, too (for new
# settings of the plain manifests, or another secret). It waits for a pod that is missing, as long as
# that takes, and can be broken off and run again.
#
# Pods are evicted, not deleted: the PodDisruptionBudget refuses it while another one is missing.
# Kubernetes itself would not ask (docs/deployment/kubernetes.md, "Upgrade or restart").
#
# KUBECTL   the command, with its flags; default: kubectl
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

# An empty list is no list to old shells.
ask() { "${kubectl[@]}" ${namespace[@]+"${namespace[@]}"} "$@"; }
field() { ask get "$1" "$2" --output "jsonpath={$3}"; }
say() { echo "$(date +%T) $*"; }

# until_true WHAT COMMAND...: says once what it waits for.
until_true() {
  local what=$1 is_said=false
  shift
  until "$@"; do
    $is_said || say "waiting for $what"
    is_said=true
    sleep "$PAUSE"
  done
}

is_seen() {
  [ "$(field statefulset "$set" .status.observedGeneration)" = "$(field statefulset "$set" .metadata.generation)" ]
}
until_true 'Kubernetes to see the change' is_seen
replicas=$(field statefulset "$set" .spec.replicas)
newest=$(field statefulset "$set" .status.updateRevision)
space=$(field statefulset "$set" .metadata.namespace)

# Ready for as long as names are kept (minReadySeconds).
all_available() { [ "$(field statefulset "$set" .status.availableReplicas)" = "$replicas" ]; }
is_ready() { [ "$(field pod "$1" '.status.conditions[?(@.type=="Ready")].status')" = True ]; }
# Only that others are missing is waited out.
evict() {
  local why
  if why=$(evicted "$1" 2>&1); then return; fi
  case $why in
    *"disruption budget"* | *TooManyRequests*) return 1 ;;
    *) echo "$why" >&2 && exit 1 ;;
  esac
}
evicted() {
  printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s","namespace":"%s"}}' "$1" "$space" |
    ask create --raw "/api/v1/namespaces/$space/pods/$1/eviction" --filename - >/dev/null
}
is_another() { local now; now=$(field pod "$1" .metadata.uid 2>/dev/null) && [ -n "$now" ] && [ "$now" != "$2" ]; }

replace() {
  local pod=$1 before
  before=$(field pod "$pod" .metadata.uid)
  if [ "$(field statefulset "$set" .status.readyReplicas)" -gt 0 ] 2>/dev/null; then
    until_true "leave to take $pod away" evict "$pod"
  else
    # Where none serves there is nothing to keep, and no leave would ever come.
    ask delete pod "$pod" --wait=false >/dev/null
  fi
  say "replacing $pod"
  until_true "the new $pod" is_another "$pod" "$before"
}

old=()
for ((number = replicas - 1; number >= 0; number--)); do
  pod=$set-$number
  if ! $all && [ "$(field pod "$pod" '.metadata.labels.controller-revision-hash')" = "$newest" ]; then continue; fi
  # One that does not serve costs nothing, and may be waiting for what is new.
  if is_ready "$pod"; then old+=("$pod"); else replace "$pod"; fi
done
for pod in ${old[@]+"${old[@]}"}; do
  until_true "all $replicas pods" all_available
  replace "$pod"
done
until_true "all $replicas pods" all_available
say "all $replicas pods of $set are new"
