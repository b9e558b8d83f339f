#!/usr/bin/env bash
# Tests the image and the Compose file with a real container engine, in a copy of the checkout that
# has no secret files. `docker compose up` must compile Quorate and start three nodes, which must
# survive a leader failover and keep their data and secrets when they are recreated. Then it tests
# docs/guides/replace-nacos-container.md.
#
#   deploy/check.sh
#   deploy/check.sh --install   first installs Debian's Docker and Compose if they are missing
#
# Prints PASS or SKIP and exits with 0, or prints FAIL with the logs and exits with 1. Leaves no
# container, network or firewall rule behind. If Docker is installed but not running, root gets a
# temporary engine in a separate network namespace.
#
# QUORATE_BINARY   existing binary to use instead of compiling in Docker
# QUORATE_PROFILE  Cargo profile to compile with (default release)
# BUILDER_IMAGE    image to compile in (default: one from deploy/assemble-builder.sh)
set -uo pipefail
cd "$(dirname "$0")/.." || exit
case "$*" in
  '') may_install= ;;
  --install) may_install=yes ;;
  *) echo 'usage: deploy/check.sh [--install]' >&2; exit 2 ;;
esac
project=quorate-check-$$
scratch=$(mktemp -d)
engine_pid=
standalone=
compose=()
# Access token of the administrator, set after login.
token=
export QUORATE_IMAGE=quorate:check
assembled_builder=quorate-builder:check
guide=$PWD/docs/guides/replace-nacos-container.md
[ -z "${QUORATE_BINARY:-}" ] || QUORATE_BINARY=$(realpath "$QUORATE_BINARY")

skip() { echo "SKIP deploy: $*"; exit 0; }
fail() {
  echo "FAIL deploy: $*"
  [ ${#compose[@]} -eq 0 ] || "${compose[@]}" logs --no-color --tail 60 2>&1 | tail -150
  exit 1
}
step() { printf 'deploy: %s\n' "$*"; }

clean_up() {
  [ -z "$standalone" ] || docker rm --force --volumes "$standalone" >/dev/null 2>&1
  [ ${#compose[@]} -eq 0 ] || timeout 90 "${compose[@]}" down --volumes --timeout 5 >/dev/null 2>&1
  if [ -n "$engine_pid" ]; then
    kill "$engine_pid" 2>/dev/null
    for _ in $(seq 50); do kill -0 "$engine_pid" 2>/dev/null || break; sleep 0.2; done
    if kill -0 "$engine_pid" 2>/dev/null; then kill -9 "$engine_pid"; fi
  elif [ ${#compose[@]} -gt 0 ]; then
    docker image rm "$QUORATE_IMAGE" "$assembled_builder" >/dev/null 2>&1
  fi
  rm -rf "$scratch" 2>/dev/null
}
trap clean_up EXIT

# --- container engine and Compose ---------------------------------------------------------------

install_packages() {
  [ -n "$may_install" ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return
  step 'installing docker.io and docker-compose'
  # Another CI step may be using apt. An update then fails at once, but an installation can wait.
  timeout 120 apt-get update >"$scratch/apt.log" 2>&1
  DEBIAN_FRONTEND=noninteractive timeout 600 apt-get install -y --no-install-recommends \
    -o DPkg::Lock::Timeout=300 docker.io docker-compose >>"$scratch/apt.log" 2>&1 ||
    skip "cannot install Docker: $(grep '^E:' "$scratch/apt.log" | tail -n 1)"
}

engine_is_running() { timeout 10 docker info >/dev/null 2>&1; }

start_engine() {
  [ "$(id -u)" = 0 ] || skip 'Docker is not running, and only root can start it'
  command -v unshare >/dev/null && command -v nsenter >/dev/null && command -v ip >/dev/null ||
    skip 'Docker is not running, and a temporary engine requires unshare, nsenter and ip'
  # Use separate directories and a separate network namespace, so that the engine's firewall rules
  # and forwarding settings do not affect the host.
  export DOCKER_HOST="unix://$scratch/docker.sock"
  # shellcheck disable=SC2016 # the inner shell expands it
  unshare --net sh -c 'ip link set lo up && exec dockerd "$@"' dockerd \
    --host "$DOCKER_HOST" --data-root "$scratch/data" --exec-root "$scratch/exec" \
    --pidfile "$scratch/engine.pid" >"$scratch/engine.log" 2>&1 &
  engine_pid=$!
  for _ in $(seq 60); do
    engine_is_running && return
    kill -0 "$engine_pid" 2>/dev/null || break
    sleep 0.5
  done
  skip "the engine does not start: $(tail -n 1 "$scratch/engine.log")"
}

have_compose() { docker compose version >/dev/null 2>&1 || command -v docker-compose >/dev/null; }

command -v curl >/dev/null || skip 'no curl'
if ! command -v docker >/dev/null || ! have_compose ||
  { ! engine_is_running && ! command -v dockerd >/dev/null; }; then
  install_packages || true
fi
advice=$([ -n "$may_install" ] || echo ' (as root, --install installs it)')
command -v docker >/dev/null || skip "no docker command$advice"
have_compose || skip "no compose tool$advice"
if ! engine_is_running; then
  command -v dockerd >/dev/null || skip "Docker is not running, and dockerd is not installed$advice"
  start_engine
fi
step "engine $(docker version --format '{{.Server.Version}}')"

if docker compose version >/dev/null 2>&1; then compose=(docker compose); else compose=(docker-compose); fi
compose+=(--project-name "$project")

# --- helpers: nodes are numbered 1 to 3 ---------------------------------------------------------

address() { "${compose[@]}" port "node-$1" 8848; }
container() { "${compose[@]}" ps -q "node-$1"; }
# Ports are published on the loopback interface of the engine's network namespace.
nacos() {
  if [ -n "$engine_pid" ]; then set -- nsenter --target "$engine_pid" --net curl "$@"; else set -- curl "$@"; fi
  "$@" -sS --max-time "${max_seconds:-15}" -H "accessToken: $token"
}
raft_state() { nacos "http://$(address "$1")/nacos/v1/ns/raft/state"; }
field() { grep -o "\"$1\":[^,}]*" | head -n 1 | cut -d: -f2- | tr -d '"'; }

# Retries a command until it succeeds or the given number of seconds has passed.
within() {
  local seconds=$1 end
  shift
  end=$((SECONDS + seconds))
  until "$@" >"$scratch/last" 2>&1; do
    [ "$SECONDS" -lt "$end" ] || { echo "last response: $(tail -c 300 "$scratch/last")"; return 1; }
    sleep 0.3
  done
}
is_healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$(container "$1")")" = healthy ]; }
publish() {
  local response
  response=$(nacos "http://$(address "$1")/nacos/v1/cs/configs" \
    --data-urlencode dataId=check.properties --data-urlencode group=DEFAULT_GROUP \
    --data-urlencode "content=$2")
  echo "$response"
  [ "$response" = true ]
}
has_content() {
  local response
  response=$(nacos "http://$(address "$1")/nacos/v1/cs/configs?dataId=check.properties&group=DEFAULT_GROUP")
  echo "$response"
  [ "$response" = "$2" ]
}
leader() {
  local node
  for node in "$@"; do
    [ "$(raft_state "$node" | field role)" = LEADER ] && echo "$node" && return
  done
  return 1
}
states_match() {
  local node states
  states=$(for node in 1 2 3; do raft_state "$node" | grep -o '"\(revision\|stateHash\)":[^,}]*' | sort | tr '\n' ' '; echo; done)
  echo "$states"
  [ "$(echo "$states" | sort -u | wc -l)" = 1 ] && echo "$states" | grep -q 'stateHash":"[0-9a-f]'
}
all_become_healthy() {
  local node
  for node in 1 2 3; do within 60 is_healthy "$node" || fail "node-$node does not become healthy"; done
}
up() { "${compose[@]}" up -d >"$scratch/up.log" 2>&1 || fail "compose up: $(tail -n 30 "$scratch/up.log")"; }
# log_in ADDRESS PASSWORD-FILE
log_in() {
  token=$(nacos "http://$1/nacos/v1/auth/users/login" --data-urlencode username=nacos \
    --data-urlencode "password@$2" | field accessToken)
  [ -n "$token" ] && [ "$token" != AUTH_DISABLED ]
}
anonymous_status() { token='' nacos -o /dev/null -w '%{http_code}' "http://$1/nacos/v1/cs/configs?dataId=a&group=b"; }

# --- the cluster --------------------------------------------------------------------------------

mkdir "$scratch/checkout"
git ls-files -z --cached --others --exclude-standard | tar -c --null --files-from - | tar -x -C "$scratch/checkout" &&
  cd "$scratch/checkout/deploy" || fail 'cannot copy the checkout'
# The nodes must start even if their user cannot enter this directory.
chmod 700 .
trial=$(cd .. && env -u QUORATE_IMAGE -u QUORATE_PROFILE "${compose[@]}" -f deploy/compose.yaml --env-file deploy/dev.env config)
[[ $trial == *'QUORATE_PROFILE: dev'* && $trial != *quorate:local* ]] ||
  fail 'dev.env does not select the dev profile and a separate image'
[[ $(CARGO_BUILD_JOBS=2 "${compose[@]}" config) =~ CARGO_BUILD_JOBS:\ .?2 ]] ||
  fail 'CARGO_BUILD_JOBS does not reach the build'
if [ -n "${QUORATE_BINARY:-}" ]; then
  step 'QUORATE_BINARY is set, so the build stage of the Dockerfile is not tested'
  ./build-image.sh || fail 'the image cannot be built'
elif [ -z "${BUILDER_IMAGE:-}" ]; then
  export BUILDER_IMAGE=$assembled_builder
  ./assemble-builder.sh "$BUILDER_IMAGE" || fail 'the builder image cannot be assembled'
fi

# Use free ports to avoid conflicts with a running node or another check.
export NODE_1_HTTP=0 NODE_2_HTTP=0 NODE_3_HTTP=0 NODE_1_GRPC=0 NODE_2_GRPC=0 NODE_3_GRPC=0
up
all_become_healthy
step 'three nodes are healthy'

[ "$(anonymous_status "$(address 1)")" = 403 ] || fail 'an anonymous request is not denied'
within 20 log_in "$(address 1)" first-password || fail 'the first administrator cannot log in'
step 'anonymous requests are denied, and the first administrator can log in'

user=$(docker inspect --format '{{.Config.User}}' "$(container 1)")
[ "$user" = 65532:65532 ] || fail "the node runs as $user"
docker exec "$(container 1)" /quorate health --http node-2:8848 2>"$scratch/name" ||
  fail "node-1 cannot resolve node-2: $(cat "$scratch/name")"
if docker exec "$(container 1)" /quorate health --http nowhere.invalid:8848 2>/dev/null; then
  fail 'a name that does not exist resolves'
fi
step 'DNS names resolve inside the containers'

within 10 publish 1 first=1 || fail 'cannot publish on node-1'
within 5 has_content 2 first=1 || fail 'cannot read the config on node-2'
md5=$(printf 'first=1' | md5sum | cut -d ' ' -f 1)
(max_seconds=40 nacos "http://$(address 3)/nacos/v1/cs/configs/listener" -H 'Long-Pulling-Timeout: 30000' \
  --data-urlencode "Listening-Configs=check.properties"$'\002'"DEFAULT_GROUP"$'\002'"$md5"$'\001' \
  >"$scratch/poll") &
poll=$!
sleep 1 # Let the node hold the poll first. A poll that arrives after the change returns immediately.
within 10 publish 2 second=2 || fail 'cannot publish on node-2'
started=$SECONDS
wait "$poll" || fail 'the long poll on node-3 failed'
[ $((SECONDS - started)) -le 5 ] || fail "the long poll took $((SECONDS - started)) s"
grep -q 'check.properties%02DEFAULT_GROUP%01' "$scratch/poll" ||
  fail "the long poll returned '$(cat "$scratch/poll")'"
step 'a publish on node-2 completed a long poll on node-3'

old_leader=$(leader 1 2 3) || fail 'no leader'
others=$(echo 1 2 3 | tr -d "$old_leader")
stopped=$(container "$old_leader")
"${compose[@]}" stop "node-$old_leader" >/dev/null 2>&1 || fail "cannot stop node-$old_leader"
code=$(docker inspect --format '{{.State.ExitCode}}' "$stopped")
[ "$code" = 0 ] || fail "node-$old_leader exited with $code when it was stopped"
# shellcheck disable=SC2086 # the two numbers are two arguments
survivor=$(set -- $others && echo "$1")
within 15 publish "$survivor" third=3 || fail "cannot publish on node-$survivor after the leader stopped"
step "a write succeeded after the leader, node-$old_leader, was stopped"

"${compose[@]}" start "node-$old_leader" >/dev/null 2>&1 || fail "cannot start node-$old_leader"
within 60 is_healthy "$old_leader" || fail "node-$old_leader is not healthy after its restart"
within 20 has_content "$old_leader" third=3 || fail "node-$old_leader is missing the write that was made while it was down"
within 20 states_match || fail 'the nodes have different states'
step "$(tail -n 1 "$scratch/last")"

secrets=$(cat cluster-secret first-password)
docker cp "$(container 1):/quorate" "$scratch/quorate" >/dev/null || fail 'cannot copy the binary'
docker cp "$(container 1):/licenses" "$scratch/licenses" >/dev/null &&
  ls "$scratch"/licenses/{LICENSE,THIRD-PARTY-NOTICES.txt,IMAGE-LIBRARIES.txt} >/dev/null || fail 'the image lacks its licenses'
"${compose[@]}" down >/dev/null 2>&1 || fail 'cannot remove the containers'
QUORATE_BINARY=$scratch/quorate ./build-image.sh || fail 'build-image.sh cannot build the image'
up
all_become_healthy
[ "$(cat cluster-secret first-password)" = "$secrets" ] || fail 'the secret files have changed'
within 20 log_in "$(address 1)" first-password && within 5 has_content 1 third=3 || fail 'the data is lost'
"${compose[@]}" down --volumes >/dev/null 2>&1 || fail 'cannot remove the cluster'
step 'new containers from build-image.sh keep the data and the secrets'

# --- replacing the Nacos container --------------------------------------------------------------

is_ready() { nacos --fail "http://$1/nacos/v1/console/health/readiness"; }
guide_block() { sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/p" "$guide" | grep -v '^```'; }

timeout 30 docker run --rm --volume /home/nacos/data "$QUORATE_IMAGE" >"$scratch/volume.log" 2>&1
[ $? = 1 ] && grep -q 'a volume is mounted at /home/nacos/data' "$scratch/volume.log" ||
  fail "a container with Nacos's volume is not rejected: $(tail -n 5 "$scratch/volume.log")"
step "a new container with Nacos's volume exits"

token=
standalone=$(docker run --detach --publish 127.0.0.1::8848 --env NACOS_AUTH_ENABLE=false \
  --volume /home/nacos/data --env QUORATE_DATA_DIR=/data/chosen "$QUORATE_IMAGE") || fail 'the image does not run'
server=$(docker port "$standalone" 8848 | head -n 1)
within 30 is_ready "$server" || fail "the container is unreachable: $(docker logs --tail 5 "$standalone" 2>&1)"
for warning in 'NACOS_AUTH_ENABLE.*QUORATE_AUTH' /home/nacos/data; do
  grep -q "WARN.*$warning" <(docker logs "$standalone") || fail "no warning matches $warning"
done
[ "$(anonymous_status "$server")" = 403 ] || fail 'a Nacos variable turned authentication off'
step "a container with its own data_dir only warns about Nacos's variable and volume"

mkdir "$scratch/guide" && cd "$scratch/guide" || exit
# Publish each container port once, on a free port.
guide_block yaml | sed -E "s/quorate:local/$QUORATE_IMAGE/; /- 8080:/d; s/- [0-9]+:/- 127.0.0.1::/" >compose.yaml
guide_block sh | sed "s/^docker compose/${compose[*]}/" | bash -e >"$scratch/up.log" 2>&1 ||
  fail "the guide's commands: $(tail -n 5 "$scratch/up.log")"
server=$("${compose[@]}" port nacos 8848)
within 30 is_ready "$server" || fail "the guide's service does not become ready"
[ "$(nacos --fail -d password=other "http://$server/nacos/v3/auth/user/admin" | field code)" = 409 ] ||
  fail 'the administrator setup call does not return code 409'
log_in "$server" secrets/nacos-password || fail "cannot log in with the guide's password"
"${compose[@]}" exec -T nacos /quorate auth observe >/dev/null && [ "$(anonymous_status "$server")" = 404 ] ||
  fail 'the observe mode does not admit anonymous clients'
nacos "http://$server/nacos/actuator/prometheus" >"$scratch/metrics"
while read -r metric; do
  grep -q "^$metric" "$scratch/metrics" || fail "the guide names the unknown metric $metric"
done < <(grep -o 'quorate_[a-z_]*' "$guide")
step "the guide's service, commands and metrics work"
echo 'PASS deploy'
