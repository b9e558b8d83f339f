# shellcheck shell=bash
# Simulates the hosts of the manual's path. path.rs sources this file in new network and mount namespaces.
#
# Each host has its own network, /etc and /var/lib, and its node runs as an unprivileged user. The hosts share /mnt and
# the working directory. Functions replace scp, apt and systemctl; deploy/packages/systemd.sh
# tests the real package and unit.

export hosts=$PWD/hosts
mkdir -p "$hosts"/{etc/ssl,mnt/backups,mnt/bin}
for file in alternatives ld.so.cache ssl/openssl.cnf; do
  [ ! -e "/etc/$file" ] || cp -a "/etc/$file" "$hosts/etc/$file"
done
printf '%s\n' root:x:0:0::/: quorate:x:999:999::/: >"$hosts/etc/passwd"
printf '%s\n' root:x:0: quorate:x:999: >"$hosts/etc/group"
echo 'hosts: files' >"$hosts/etc/nsswitch.conf"
printf '%s\n' '127.0.0.1 localhost nacos.example.com' '192.0.2.1 node-1' '192.0.2.2 node-2' '192.0.2.3 node-3' \
  >"$hosts/etc/hosts"
mount --bind "$hosts/etc" /etc
# A block that names no host must not reach a real installation.
[ ! -d /var/lib/quorate ] || mount -t tmpfs tmpfs /var/lib/quorate
# The unprivileged user may have no access to the checkout.
touch "$hosts/mnt/bin/quorate"
mount --bind "$(command -v quorate)" "$hosts/mnt/bin/quorate"

ip link add name lan type bridge
ip address add 192.0.2.254/24 dev lan
ip link set lan up
for number in 1 2 3; do
  host=node-$number
  mkdir -p "$hosts/$host/lib"
  cp -a "$hosts/etc" "$hosts/$host/etc"
  touch "$hosts/$host/net"
  unshare --net="$hosts/$host/net" sh -ec "
    ip link add name eth0 type veth peer name $host netns $$
    ip address add 192.0.2.$number/24 dev eth0
    ip link set eth0 up
    ip link set lo up"
  ip link set "$host" master lan up
done

stop_hosts() {
  local status=$?
  [ "$status" = 0 ] || tail -n 20 "$hosts"/*/log >&2 || true
  # shellcheck disable=SC2046 # each process ID is a separate argument
  kill -9 $(cat "$hosts"/*/pid 2>/dev/null) $(jobs -p) 2>/dev/null || true
}
trap stop_hosts EXIT

# Runs standard input as root on the host $1. Answers a password prompt, and fills in the placeholder CLUSTER_ID.
on() {
  local script
  script=$(sed "s/CLUSTER_ID/${cluster_id:-}/")
  host=$1 env -u QUORATE_SERVER -u QUORATE_CA_FILE HOME="$hosts/$1" \
    nsenter --net="$hosts/$1/net" unshare --mount bash -euxo pipefail -c "enter_host; $script" <<<correct-horse-battery
}

enter_host() {
  mount --bind "$hosts/$host/etc" /etc
  mount --bind "$hosts/$host/lib" /var/lib
  mount --rbind "$hosts/mnt" /mnt
  PATH=/mnt/bin:$PATH
}

# Copies the directory in `scp -r DIRECTORY PACKAGE HOST:`. The package is not built.
scp() { cp -r "$2" .; }

hostname() { echo "$host"; }

apt() {
  mkdir -p /etc/quorate
  [ ! -e "$hosts/$host/pid" ] || systemctl restart quorate
}

systemctl() {
  local pid_file=$hosts/$host/pid
  case $* in
    daemon-reload) ;;
    'enable --now --no-block quorate')
      install -d -o quorate -g quorate -m 700 /var/lib/quorate
      env -i -C / "$(command -v setpriv)" --reuid quorate --regid quorate --clear-groups \
        /mnt/bin/quorate serve --config /etc/quorate/quorate.toml >>"$hosts/$host/log" 2>&1 &
      echo $! >"$pid_file"
      ;;
    'start quorate')
      systemctl enable --now --no-block quorate
      until quorate health --data-dir /var/lib/quorate >/dev/null 2>&1; do
        kill -0 $!
        sleep 0.2
      done
      ;;
    'stop quorate')
      kill "$(cat "$pid_file")"
      # Unlike `kill -0`, this also ends if no process reaps the node.
      while [ -e "/proc/$(cat "$pid_file")/exe" ]; do sleep 0.1; done
      flock /var/lib/quorate/LOCK rm "$pid_file"
      ;;
    'restart quorate')
      systemctl stop quorate
      systemctl start quorate
      ;;
    *) return 1 ;;
  esac
}

export -f enter_host hostname apt systemctl
