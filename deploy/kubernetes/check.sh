#!/usr/bin/env bash
# Checks the Kubernetes manifests without a cluster. Validates the plain manifests and the rendered
# chart against the oldest and the newest supported API, compares the default rendering with the
# plain manifests, and checks that invalid values are rejected. Uses both Helm 3 and Helm 4.
#
#   deploy/kubernetes/check.sh
#
# The last line is "kubernetes: N passed, N failed, N skipped". Exits with 1 if a check failed, and
# with 77 if a tool could not be installed. tests/kubernetes/run tests them on a real cluster.
set -uo pipefail
cd "$(dirname "$0")" || exit 1
. ./tools.sh
# Kubernetes 1.27 is the first version that has a retention policy for volume claims without a
# feature gate.
readonly APIS=(1.27 1.37)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
passed=0 failed=0 skipped=0

# check NAME COMMAND...: runs the command and prints its output if it fails.
check() {
  local name=$1
  shift
  if "$@" >"$scratch/out" 2>&1; then
    passed=$((passed + 1))
    echo "ok   $name"
  else
    failed=$((failed + 1))
    echo "FAIL $name"
    tail -n 30 "$scratch/out" | sed 's/^/     /'
  fi
}
skip() { skipped=$((skipped + 1)); echo "SKIP $*"; }
finish() {
  echo "kubernetes: $passed passed, $failed failed, $skipped skipped"
  [ "$failed" = 0 ] || exit 1
  [ "$skipped" = 0 ] || exit 77
  exit 0
}

python=$(python_with_schemas) || { skip "schemas: $python"; finish; }

# Strict mode rejects unknown fields. `--quiet` would hide which resources were validated.
valid() {
  local api=$1
  shift
  "$python" -m kubernetes_validate --strict --no-warn -k "$api" "$@" || return
}
rejected() {
  local pattern=$1
  shift
  if "$@" >"$scratch/rejected" 2>&1; then echo 'the invalid input was accepted'; return 1; fi
  grep -q -e "$pattern" "$scratch/rejected" || { cat "$scratch/rejected"; return 1; }
}
# Proves that validation can fail, using one misspelled field in a valid file.
misspelled() {
  sed 's/podManagementPolicy/podManagmentPolicy/' quorate.yaml >"$scratch/misspelled.yaml"
  rejected podManagmentPolicy valid "${APIS[0]}" "$scratch/misspelled.yaml"
}

for api in "${APIS[@]}"; do
  check "plain manifests, API $api" valid "$api" quorate.yaml network-policy.yaml
done
check 'a misspelled field is rejected' misspelled

# Runs restart.sh against a fake kubectl. Outdated pods must be replaced one at a time, and none
# while another pod is unavailable.
restarts() {
  local state=$scratch/pods expected=$1
  shift
  rm -f "$state.log"
  cat >"$state"
  PAUSE=0 KUBECTL="$python ../../tests/kubernetes/fake_kubectl.py $state" timeout 60 ./restart.sh "$@" || return
  [ "$(paste -sd ' ' "$state.log" 2>/dev/null)" = "$expected" ] || { cat "$state.log"; return 1; }
}
pods() {
  local number=0
  for pod in "$@"; do
    echo "\"quorate-$number\": {\"uid\": 1, \"calls_until_ready\": ${pod#*:}, \"revision\": \"${pod%:*}\"}"
    number=$((number + 1))
  done | paste -sd , | sed 's/.*/{&}/'
}
check 'restart.sh: one pod at a time' restarts 'quorate-2 quorate-1 quorate-0' < <(pods old:0 old:0 old:0)
check 'restart.sh: only outdated pods' restarts 'quorate-2 quorate-0' < <(pods old:0 new:0 old:0)
check 'restart.sh: --all replaces every pod' restarts 'quorate-2 quorate-1 quorate-0' --all < <(pods new:0 new:0 new:0)
check 'restart.sh: waits for a pod that is missing' restarts 'quorate-2 quorate-1' < <(pods new:40 old:0 old:0)

helm3=$(helm_command 3) || { skip "chart: $helm3"; finish; }
helm4=$(helm_command 4) || { skip "chart: $helm4"; finish; }
readonly SECRET=(--set clusterSecret.existingSecret=quorate-cluster)

# Helm built from source assumes an old Kubernetes version by default.
readonly CLUSTER=(--kube-version "${APIS[0]}")

template() { "$1" template "${release:-quorate}" chart "${CLUSTER[@]}" "${@:2}"; }
# render NAME [HELM ARGUMENTS]: renders the chart into $scratch/NAME.yaml. Helm 3 and 4 must agree.
render() {
  template "$helm3" "${@:2}" >"$scratch/$1.yaml" &&
    template "$helm4" "${@:2}" | diff --ignore-blank-lines "$scratch/$1.yaml" -
}
renders() { render "$@" && for api in "${APIS[@]}"; do valid "$api" "$scratch/$1.yaml" || return; done; }
manifests_match() { "$python" compare.py "$@"; }
contains() { grep -q -e "$1" "$scratch/$2.yaml" || { echo "$2.yaml does not contain $1"; return 1; }; }
lacks() { ! grep -q -e "$1" "$scratch/$2.yaml" || { echo "$2.yaml contains $1"; return 1; }; }

for helm in "$helm3" "$helm4"; do
  version=$("$helm" version --short)
  check "chart: lint, Helm $version" "$helm" lint --strict chart "${CLUSTER[@]}" "${SECRET[@]}"
  check "chart: managed clusters and the values of the released chart, Helm $version" \
    env HELM="$helm" "$python" ../../tests/kubernetes/rendering.py
done
check 'chart: default rendering' renders default "${SECRET[@]}"
check 'chart: default rendering = plain manifests' manifests_match "$scratch/default.yaml" quorate.yaml
check 'chart: with network policy' renders policy "${SECRET[@]}" --set networkPolicy.enabled=true
check 'chart: with network policy = both plain files' \
  manifests_match "$scratch/policy.yaml" quorate.yaml network-policy.yaml
null_sections() {
  render nulls "${SECRET[@]}" --set upgrade=null,restore=null,encryption=null,tls=null,backup=null,ingress=null,mcpRegistry=null,podMonitor=null,prometheusRule=null &&
    diff "$scratch/nulls.yaml" "$scratch/default.yaml"
}
check 'chart: sections that are set to null give the default rendering' null_sections
difference() {
  render five "${SECRET[@]}" --set replicas=5 &&
    rejected 'StatefulSet/quorate spec.replicas' manifests_match "$scratch/five.yaml" quorate.yaml
}
check 'chart: the comparison finds a difference' difference

check 'chart: the values of the released chart' renders all --values ../../tests/kubernetes/values-0.8.0.yaml
check 'chart: integers are rendered as integers' contains '^    max_held_polls = 200000$' all
check 'chart: three initial members with five replicas' \
  contains 'value: quorate-0.quorate-peers:7848,quorate-1.quorate-peers:7848,quorate-2.quorate-peers:7848$' all
check 'chart: TLS switches the probes to HTTPS' contains 'voter=true", port: http, scheme: HTTPS' all
check 'chart: TLS switches the scale-down job to HTTPS' contains '--server=https://quorate.default.svc:8848$' all
check 'chart: a variable holds the feature level' contains 'name: QUORATE_HOLD_FEATURE_LEVEL$' all
check 'chart: S3 credentials are mounted' contains 'mountPath: /run/secrets/quorate-s3,' all
check 'chart: the MCP Registry API gets its namespaces' contains 'value: "approved,public"$' all
check 'chart: the MCP Registry API has its own Service' contains 'name: quorate-mcp-registry$' all
check 'chart: the network policy admits the MCP Registry API' contains 'protocol: TCP, port: mcp-registry' all
check 'chart: the encryption key is mounted' contains 'mountPath: /run/secrets/quorate-encryption,' all
check 'chart: a restore asks all five pods for data' contains '--pods=quorate-0.*,quorate-4.quorate-peers:7848$' all
check 'chart: with a survivor' renders survivor "${SECRET[@]}" --set restore.survivor=quorate-1,restore.clusterId=00000000000000ab
check 'chart: with a web identity' renders role "${SECRET[@]}" --set serviceAccountName=quorate,settings.backup_s3_path_style=false \
  --set restore.from=s3://a,backup.s3Endpoint=http://b,backup.roleArn=arn:c,backup.stsEndpoint=http://d
check 'chart: the token has the audience of STS' contains 'audience: "sts.amazonaws.com"' role
check 'chart: the restore gets the S3 settings' contains QUORATE_BACKUP_S3_PATH_STYLE role
check 'chart: a test restore schedules no backups' lacks QUORATE_BACKUP_URL role
check 'chart: with zero replicas' renders stopped "${SECRET[@]}" --set replicas=0
check 'chart: zero replicas keep the volumes' contains 'whenScaled: Retain' stopped
check 'chart: zero replicas remove no member' lacks helm.sh/hook stopped
check 'chart: the hook cannot delete the claim of a remaining pod' contains '\["data-quorate-5","data-quorate-6"\]' all
check 'chart: with a backup volume' renders claim "${SECRET[@]}" --set backup.existingClaim=shared
check 'chart: backups go to that volume' contains 'value: file:///backups$' claim
check 'chart: with monitoring' render monitoring "${SECRET[@]}" --set podMonitor.enabled=true,prometheusRule.enabled=true
check 'chart: the PrometheusRule has the alerts' contains 'alert: QuorateNoLeader' monitoring
check 'chart: its alerts = deploy/prometheus/alerts.yaml' diff chart/files/alerts.yaml ../prometheus/alerts.yaml
release=blue
check 'chart: with another release name' renders other "${SECRET[@]}"
release=quorate
no_hooks() { render manual "${SECRET[@]}" --set upgrade.automatic=false,scaleDown.job=never && lacks helm.sh/hook manual; }
check 'chart: the hooks can be disabled' no_hooks
no_fixed_names() {
  grep -v helm.sh/chart "$scratch/other.yaml" | grep -n -e ' quorate-[0-9p]' && return 1
  contains 'blue-quorate-2.blue-quorate-peers:7848' other
}
check 'chart: the default release name is not hard-coded' no_fixed_names

both_reject() { rejected "$1" template "$helm3" "${@:2}" && rejected "$1" template "$helm4" "${@:2}"; }
must_reject() { check "chart: rejects $1" both_reject "${@:2}"; }
must_reject 'no secret' 'clusterSecret: required'
must_reject 'two secrets' 'not both' "${SECRET[@]}" --set clusterSecret.value=0123456789abcdef
must_reject 'a short secret' 'clusterSecret.value' --set clusterSecret.value=short
must_reject 'two replicas' 'replicas' "${SECRET[@]}" --set replicas=2
must_reject 'nine replicas' 'replicas' "${SECRET[@]}" --set replicas=9
# Helm reports the wrong path for this error, so match only the property name.
must_reject 'a setting that the chart manages' "'peers'" "${SECRET[@]}" --set settings.peers=a:1
must_reject 'an Ingress without a host' 'ingress.host' "${SECRET[@]}" --set ingress.enabled=true
must_reject 'required TLS with plaintext probes' 'tls.existingSecret' "${SECRET[@]}" --set settings.tls=required
must_reject 'two certificates' 'cannot be combined' "${SECRET[@]}" --set tls.existingSecret=a,settings.tls_key_file=b
must_reject 'S3 without credentials' 'backup.existingSecret' "${SECRET[@]}" --set backup.url=s3://a,backup.s3Endpoint=http://b
must_reject 'two backup destinations' 'not both' "${SECRET[@]}" --set backup.url=s3://a,backup.existingClaim=b
must_reject 'the MCP Registry API without the AI registry' 'requires the AI registry' "${SECRET[@]}" \
  --set 'mcpRegistry.namespaces={public},settings.ai_registry=false'
must_reject 'a restore without access to S3' 'backup.s3Endpoint' "${SECRET[@]}" --set restore.from=s3://a
must_reject 'a restore without a source' 'restore.from' "${SECRET[@]}" --set restore.before=yesterday
must_reject 'two sources of a restore' 'not both' "${SECRET[@]}" --set restore.from=/a,restore.survivor=quorate-0
must_reject 'a survivor without its cluster' 'restore.clusterId' "${SECRET[@]}" --set restore.survivor=quorate-0
must_reject 'an unknown survivor' 'not a pod' "${SECRET[@]}" --set restore.survivor=quorate-3,restore.clusterId=00000000000000ab
must_reject 'two key files' 'cannot be combined' "${SECRET[@]}" --set encryption.existingSecret=a,settings.encryption_key_file=b
must_reject 'a node port on a ClusterIP Service' 'requires service.type' "${SECRET[@]}" --set service.nodePort=30848
must_reject 'a node port that leaves none for gRPC' 'nodePort' "${SECRET[@]}" --set service.type=NodePort,service.nodePort=64536
must_reject 'a variable that the chart sets' 'sets QUORATE_PEERS' "${SECRET[@]}" --set 'extraEnv[0].name=QUORATE_PEERS'
must_reject 'a label of the selector' 'app.kubernetes.io/name' "${SECRET[@]}" --set 'podLabels.app\.kubernetes\.io/name=a'
must_reject 'an unknown affinity' 'antiAffinity' "${SECRET[@]}" --set affinity.antiAffinity.a=b
must_reject 'an unknown value' 'replica' "${SECRET[@]}" --set replica=3
release=$(printf 'a%.0s' {1..45})
must_reject 'a long name' 'longer than 40' "${SECRET[@]}"
finish
