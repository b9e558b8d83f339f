#!/usr/bin/env bash
# Starts a temporary node and five applications, and rolls out a change that makes them exit.
# Quorate withdraws the change after it has reached one of them. See README.md.
set -euo pipefail
app=$(cd "$(dirname "$0")" && pwd)/app.sh
listen=127.0.0.1:${PORT:-18848}
work=$(mktemp -d)
export QUORATE_SERVER=http://$listen
cd "$work"

quorate serve --data-dir data --http-listen "$listen" >node.log 2>&1 &
node=$!
# The applications exit when the node stops.
trap 'kill "$node" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
# Check the log first, because another server on the port would also pass the health check.
until grep -qs 'server listening' node.log && quorate health >/dev/null 2>&1; do
  kill -0 "$node" 2>/dev/null || { cat node.log; exit 1; }
  sleep 0.2
done

echo '== Publish a good configuration and start five applications'
printf 'pool_size: 10' >app.yaml
quorate config publish app.yaml app.yaml
for number in 1 2 3 4 5; do
  "$app" "$QUORATE_SERVER" "127.0.1.$number" &
done
until [ "$(quorate config listeners app.yaml | grep -c '127\.0\.1\.')" = 5 ]; do sleep 0.2; done

echo '== Roll out a bad configuration'
printf 'pool_size: ten' >app.yaml
if quorate config publish app.yaml app.yaml --rollout --wait; then
  echo 'unexpected: the rollout completed'
  exit 1
fi

echo '== The other four applications never received it'
quorate config listeners app.yaml
echo "app.yaml is still: $(quorate config get app.yaml)"
