#!/usr/bin/env bash
# A small application. It listens to app.yaml with the Nacos HTTP API, and exits if the pool size is
# not a number.
#
#   app.sh SERVER_URL CLIENT_ADDRESS
set -euo pipefail
configs=$1/nacos/v1/cs/configs
address=$2

# All copies run on one host, so each reports its own address, as a proxy would.
request() { curl --fail --silent --noproxy '*' --header "X-Real-IP: $address" "$@"; }

previous=
while content=$(request "$configs?dataId=app.yaml&group=DEFAULT_GROUP"); do
  if ! [[ $content =~ ^pool_size:\ [0-9]+$ ]]; then
    echo "[$address] cannot parse \"$content\", exiting"
    exit 1
  fi
  [ "$content" = "$previous" ] || echo "[$address] running with \"$content\""
  previous=$content
  md5=$(printf %s "$content" | md5sum | cut -d' ' -f1)
  request --header 'Long-Pulling-Timeout: 30000' --output /dev/null \
    --data "Listening-Configs=app.yaml%02DEFAULT_GROUP%02$md5%01" "$configs/listener"
done
