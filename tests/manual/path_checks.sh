# shellcheck shell=bash disable=SC2034,SC2154 # the variables are shared with hosts.sh and the pages
# Checks the result of each page of the manual's path, and takes the steps that the pages give only in prose.

# Requires the command to fail with a message that matches $1.
fails_with() {
  local pattern=$1 output
  shift
  if output=$("$@" 2>&1); then return 1; fi
  grep -E "$pattern" <<<"$output"
}

as_application() { QUORATE_TOKEN=$PASSWORD quorate "$@"; }

application_reads() { [ "$(as_application config get app.yaml -n prod)" = "$1" ]; }

after_start() { [ "$(quorate config get app.yaml)" = 'greeting: hello' ]; }

after_connect() {
  stop_node
  node=
}

after_deploy() {
  local -x QUORATE_CA_FILE=quorate-cluster/ca.pem
  until quorate health --voter --server https://node-1:8848,https://node-2:8848,https://node-3:8848; do sleep 0.2; done
  until fails_with 'authentication required' quorate config get app.yaml --server https://node-2:8848; do sleep 0.2; done
  fails_with 'curl: \((22|52|56)\)' curl -fsS http://node-3:8848/metrics
  [ -z "$(find "$hosts" -name ca.key)" ]
}

# Runs the commands that `quorate init --renew` prints, and waits until the nodes serve the new certificates.
renew_certificates() {
  local line host
  quorate init --renew >renewal.txt
  while read -r line; do
    case $line in
      scp*) eval "$line" ;;
      install*) on "${line##* }" <<<"$line" ;;
    esac
  done <renewal.txt
  for host in node-1 node-2 node-3; do
    until openssl s_client -connect "$host:8848" -CAfile "$QUORATE_CA_FILE" -x509_strict -verify_return_error </dev/null |
      openssl x509 | cmp - "quorate-cluster/$host/server.pem"; do sleep 0.5; done
  done
}

after_secure() {
  application_reads 'greeting: hello'
  fails_with 'permission denied' as_application config delete app.yaml -n prod
  fails_with 'permission denied' as_application config get app.yaml -n another-team
  quorate user password nacos <<<correct-horse-battery
  quorate login nacos <<<correct-horse-battery
  renew_certificates
}

after_change_safely() {
  application_reads 'greeting: welcome'
  fails_with approval quorate config publish -f app.yaml -n prod
}

after_operate() {
  quorate doctor
  quorate backup verify before-upgrade.backup
  cluster_id=$(ls "$hosts/mnt/backups/quorate")
}

after_recover() {
  after_change_safely
  start_nacos
  echo 'pool: 8' | in_nacos config publish db.yaml -n prod
  # The reader moves applications between these two commands. Wait for a synced change instead.
  # shellcheck disable=SC2317,SC2329 # the next page calls it
  quorate() {
    case "$1 ${2:-}" in
      'migrate follow') exec quorate "$@" ;;
      'migrate verify')
        echo 'pool: 9' | in_nacos config publish db.yaml -n prod
        until [ "$(quorate config get db.yaml -n prod)" = 'pool: 9' ]; do
          kill -0 $!
          sleep 0.2
        done
        ;;
    esac
    command quorate "$@"
  }
}

in_nacos() { quorate "$@" --server http://127.0.0.1:8848 --data-dir nacos-data; }

# Starts a Quorate node that stands in for Nacos.
start_nacos() {
  quorate serve --data-dir nacos-data --auth enforce >nacos.log 2>&1 &
  until in_nacos health; do
    kill -0 $!
    sleep 0.2
  done
  echo old-horse-battery >nacos-password
  in_nacos user add nacos --admin --password-file nacos-password
  in_nacos namespace create prod
}

after_migrate() {
  # `finish` ends `follow`, which is the last background job.
  wait $!
  [ "$(as_application config get db.yaml -n prod)" = 'pool: 9' ]
}
