#!/usr/bin/env bash
# Installs the .deb and runs its service under a real systemd, in separate namespaces and on a
# temporary overlay of the root file system. Requires root, systemd and util-linux.
#
#   deploy/packages/systemd.sh FILE.deb
set -euo pipefail
deb=$(realpath "$1")
work=$(mktemp -d)
mkdir "$work"/{layer,root}
init=
trap '[ -z "$init" ] || kill -9 "$init" 2>/dev/null; rm -rf "$work"' EXIT

inner() {
  local root=$work/root name
  mount --make-rprivate /
  mount -t tmpfs tmpfs "$work/layer"
  mkdir "$work"/layer/{upper,work}
  mount -t overlay overlay -o "lowerdir=/,upperdir=$work/layer/upper,workdir=$work/layer/work" "$root"
  mount -t proc proc "$root/proc"
  mount --bind "$root/proc/sys" "$root/proc/sys"
  mount -o remount,bind,ro "$root/proc/sys"
  mount -t sysfs -o ro sysfs "$root/sys"
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  for name in dev run tmp; do mount -t tmpfs tmpfs "$root/$name"; done
  for name in null zero full random urandom tty; do
    touch "$root/dev/$name"
    mount --bind "/dev/$name" "$root/dev/$name"
  done
  # Units with PrivateDevices expect these paths.
  mkdir "$root"/dev/{pts,shm}
  mount -t devpts -o newinstance,ptmxmode=0666 devpts "$root/dev/pts"
  ln -s pts/ptmx "$root/dev/ptmx"
  ip link set lo up
  cp "$deb" "$root/quorate.deb"
  chroot "$root" dpkg --install /quorate.deb
  # Do not start any of the host's services.
  rm -rf "$root"/etc/systemd/system/*.wants
  for name in systemd-{udevd,udev-trigger,modules-load,timesyncd,random-seed,sysctl,journal-flush}; do
    ln -sf /dev/null "$root/etc/systemd/system/$name.service"
  done
  cd "$root"
  mkdir old
  pivot_root . old
  umount -l /old
  # Drop the capabilities to change the host's clock, kernel and devices.
  exec setpriv --bounding-set -sys_time,-sys_boot,-sys_module,-sys_rawio env -i PATH="$PATH" container=other \
    /lib/systemd/systemd --system --unit=basic.target --show-status=no
}
export -f inner
export work deb
unshare --mount --pid --fork --uts --ipc --net --cgroup bash -euc inner >"$work/log" 2>&1 &
outer=$!

fail() {
  echo "systemd: $*" >&2
  cat "$work/log" >&2
  exit 1
}
in_container() { nsenter --target "$init" --mount --pid --uts --ipc --net --cgroup "$@"; }
for ((tried = 0; tried < 300; tried++)); do
  init=$(pgrep --parent "$outer" || true)
  [ -n "$init" ] && in_container systemctl is-system-running >/dev/null 2>&1 && break
  kill -0 "$outer" 2>/dev/null || fail 'systemd did not start'
  sleep 0.1
done

# The command returns when the node has reported readiness.
in_container timeout 60 systemctl enable --now quorate || fail "$(in_container journalctl --no-pager -u quorate)"
in_container systemctl show --property StatusText quorate | grep -q =serving || fail 'the node does not report its status'
in_container quorate health --data-dir /var/lib/quorate || fail 'the node does not serve'
[ "$(in_container stat -c %U:%a /var/lib/quorate)" = quorate:700 ] || fail 'the data directory is readable by other users'
# An upgrade restarts the node. Removal stops it and keeps its data.
before=$(in_container systemctl show --property MainPID quorate)
in_container dpkg --install /quorate.deb >/dev/null || fail 'the package cannot be reinstalled'
[ "$(in_container systemctl show --property MainPID quorate)" != "$before" ] || fail 'an upgrade leaves the old node running'
# An upgrade finishes even if the node cannot become ready. Nothing listens at these peers.
in_container systemctl stop quorate
in_container mkdir /etc/systemd/system/quorate.service.d
printf '[Service]\nEnvironment=%s\n' \
  'QUORATE_DATA_DIR=/var/lib/quorate/no-quorum QUORATE_PEERS=127.0.0.1:7848,127.0.0.1:17848,127.0.0.1:27848' |
  in_container tee /etc/systemd/system/quorate.service.d/no-quorum.conf >/dev/null
in_container systemctl daemon-reload
in_container systemctl start --no-block quorate
sleep 2
output=$(in_container timeout 120 dpkg --install /quorate.deb 2>&1) || fail "an upgrade without a quorum blocks: $output"
[[ $output == *'is not ready after'* ]] || fail "an upgrade without a quorum prints no warning: $output"
in_container dpkg --remove quorate >/dev/null || fail 'the package cannot be removed'
! in_container systemctl is-active --quiet quorate || fail 'the node still runs after the package was removed'
in_container test -e /var/lib/quorate/node.json || fail 'removal deleted the data'
echo 'systemd: the service passed the start, upgrade and removal tests'
