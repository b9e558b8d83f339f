# shellcheck shell=bash disable=SC2034,SC2154 # stop_node reads `node`, and gitops.rs sets `hidden`
# Follows the commands of the GitOps guide, loses the data, and catches up as the backup page says.

export QUORATE_NAMESPACE=prod
files=configs/prod/DEFAULT_GROUP
enter_repository
echo 'a: 1' >$files/unused.yaml
commit 'Add the configurations'
succeeds apply unused.yaml
echo '{"rules": [{"freeze": true}]}' | quorate config publish prod/QUORATE/policy.json
quorate backup ~/backup
echo 'color: red' >>$files/app.yaml
rm $files/unused.yaml
commit 'Edit and delete a file'
succeeds apply '+color: red'
quorate config replace example-only rotated --yes

# A client that keeps reading at the usual address.
read_values() { quorate config get app.yaml && quorate config get secrets.yaml; }
until [ -e ~/done ]; do
  if values=$(read_values 2>/dev/null); then echo "${values//$'\n'/ }"; fi
  sleep 0.1
done >~/seen &
reader=$!
trap 'touch ~/done; kill ${joiner:-} || true; stop_node' EXIT

stop_node
node=
quorate backup restore ~/backup --data-dir ~/restored | grep "Running clients get the backup's values"
(umask 077; echo 'a secret of all nodes, at least 32 bytes long' >~/secret)
# Writes the settings of node $1, whose peer port follows its HTTP port unless $2 sets it.
configure() {
  printf '%s\n' "$2" "advertise = \"127.0.0.$1\"" "cluster_secret_file = \"$HOME/secret\"" \
    'peers = "127.0.0.1:7848,127.0.0.2:7848,127.0.0.3:7848"' >~/"$1.toml"
}
configure 1 "$hidden"
QUORATE_DATA_DIR=~/restored start_node quorate serve --config ~/1.toml
quorate config get secrets.yaml --server http://127.0.0.1:18848 | grep example-only
quorate namespace freeze prod --for 1h --server http://127.0.0.1:18848
git clone ~/origin.git ~/checkout
(cd ~/checkout && catch_up)
quorate config replace example-only rotated --yes --emergency restore --server http://127.0.0.1:18848
reads=$(wc -l <~/seen)
configure 1 'http_listen = "127.0.0.1:8848"'
QUORATE_DATA_DIR=~/restored start_node quorate serve --config ~/1.toml
until [ "$(wc -l <~/seen)" -gt "$reads" ]; do sleep 0.1; done
touch ~/done
wait $reader
if grep -v 'color: red.*rotated' ~/seen; then false; fi

# The other nodes join as usual.
configure 2 'http_listen = "127.0.0.2:8848"'
quorate serve --config ~/2.toml --data-dir ~/joiner &
joiner=$!
until quorate config get secrets.yaml --server http://127.0.0.2:8848 | grep rotated; do kill -0 $joiner; sleep 0.1; done

# The job continues without --force.
quorate namespace unfreeze prod
succeeds drift 'no changes'
echo 'size: 2' >>$files/app.yaml
commit 'Edit a file'
succeeds apply '+size: 2'
