#!/usr/bin/env bash
# Opens a shell in which the commands of docs/getting-started/everyday.md work. It starts a temporary
# node with sample configurations and two simulated applications, and removes them when you leave the
# shell. PORT selects another HTTP port.
set -euo pipefail

# Keep the commands away from a cluster that this terminal is set up for.
unset "${!QUORATE_@}"
directory=$(mktemp -d)
address=127.0.0.1:${PORT:-18848}
export QUORATE_SERVER=http://$address XDG_CONFIG_HOME=$directory

quorate serve --auth enforce --http-listen "$address" --data-dir "$directory/data" >"$directory/log" 2>&1 &
node=$!
# The simulated applications end when the node stops.
trap 'kill "$node" 2>/dev/null || true; wait; rm -r "$directory"' EXIT
# Check the log first, because another server on the port would also pass the health check.
until grep -qs 'server listening' "$directory/log" && quorate health >/dev/null 2>&1; do
  kill -0 "$node" 2>/dev/null || { cat "$directory/log" >&2; exit 1; }
  sleep 0.1
done
QUORATE_TOKEN=$(quorate user add ops --admin --generate --data-dir "$directory/data")
export QUORATE_TOKEN

# Publishes the data ID $2 in the namespace $1. The other arguments are its lines.
publish() { printf '%s\n' "${@:3}" | quorate config publish "$2" -n "$1" >/dev/null; }

for namespace in staging prod; do
  quorate namespace create "$namespace" >/dev/null
done
publish staging common.yaml 'db.password: staging-secret' 'db.pool: 10'
publish staging orders.yaml 'db.pool: 40'
publish prod common.yaml 'db.password: old-secret' 'db.pool: 10'
publish prod orders.yaml 'db.pool: 40'
publish prod report.yaml 'db.password: old-secret'

# Sends a request to the Nacos API path $2 as the application $1. The other arguments are for curl.
request() {
  curl --fail --silent --noproxy '*' --header "Client-AppName: $1" --header "Authorization: Bearer $QUORATE_TOKEN" \
    "$QUORATE_SERVER/nacos/v1/$2" "${@:3}"
}

read_config() { request "$1" "cs/configs?tenant=prod&group=DEFAULT_GROUP&dataId=$2"; }

# Listens as the application $1 to the data IDs in the other arguments, with one long poll for all.
listen() {
  local name md5 listening
  while true; do
    listening=
    for name in "${@:2}"; do
      md5=$(read_config "$1" "$name" | md5sum | cut -d' ' -f1) || return 0
      listening+=$name%02DEFAULT_GROUP%02$md5%02prod%01
    done
    request "$1" cs/configs/listener --header 'Long-Pulling-Timeout: 30000' --data "Listening-Configs=$listening" || return 0
  done
}

# Keeps an instance of the application $1 registered at the port $2.
register() {
  while request "$1" ns/instance --data "namespaceId=prod&serviceName=$1&ip=127.0.0.1&port=$2"; do sleep 1; done
}

listen orders common.yaml orders.yaml >/dev/null &
# `payments` reads the shared file once, as Spring's `shared-configs` does by default.
read_config payments common.yaml >/dev/null
register payments 8081 >/dev/null &
until [ "$(quorate client show orders --keys 2>&1 | grep -c ' listens$')" = 2 ] &&
  quorate client show payments --keys >/dev/null 2>&1; do
  kill -0 "$node"
  sleep 0.1
done

echo 'The sample is ready. To remove it, run: exit' >&2
PS1='everyday$ ' bash --norc
