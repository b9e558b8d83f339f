#!/usr/bin/env bash
# Builds the packages and tests their contents without installing them on this machine.
#
#   deploy/packages/check.sh
#
# QUORATE_BINARY   existing binary to use instead of building one (deploy/build-packages.sh)
# GLIBC_SYSROOT    directory with glibc 2.28 in lib64, to run the binary with
set -euo pipefail
cd "$(dirname "$0")/../.."
. deploy/architecture.sh
work=$(mktemp -d)
node=
trap '[ -z "$node" ] || kill "$node" 2>/dev/null; rm -rf "$work"' EXIT
fail() {
  echo "packages: $*" >&2
  exit 1
}

# has_licenses DIRECTORY [NAME]: checks the notices, and Quorate's license in the file NAME.
has_licenses() {
  cmp LICENSE "$1/${2:-LICENSE}" && cmp "$work/licenses/THIRD-PARTY-NOTICES.txt" "$1/THIRD-PARTY-NOTICES.txt"
}
deploy/notices/install.sh "$work/licenses"

# Use Ubuntu's default compressor on every host, because releases are built there.
DPKG_DEB_COMPRESSOR_TYPE=zstd deploy/build-packages.sh "$work/out" >/dev/null
mkdir "$work/tar" "$work/debug"
tar -C "$work/tar" --strip-components 1 -xzf "$(ls "$work"/out/*64.tar.gz)"
tar -C "$work/debug" -xzf "$work"/out/*-debug.tar.gz
has_licenses "$work/tar" || fail 'the tarball lacks its licenses'
has_licenses "$work/debug" || fail 'the tarball with debug symbols lacks its licenses'
select_architecture "$work/tar/quorate"
"${emulator[@]}" "$work/tar/quorate" --version || fail 'the binary of the tarball does not run'
names=$(readelf -p .gnu_debuglink "$work/tar/quorate")
[[ $names == *quorate.debug* ]] || fail 'the binary has no debug link'
glibc=$("${binutils}objdump" -p "$work/tar/quorate" | sed -n 's/.* GLIBC_//p' | sort -V | tail -n 1)
printf '%s\n' "$glibc" 2.28 | sort -CV ||
  fail "the binary needs glibc $glibc, but must run with 2.28; build it with deploy/build-binary.sh"
# If any symbol pulls in zig's runtime library, its slow memcpy replaces that of glibc.
grep -q ' U memcpy@' <("${binutils}nm" -D "$work/tar/quorate") || fail 'the binary does not use the memcpy of glibc'
if [ -n "${GLIBC_SYSROOT:-}" ]; then
  write_launcher "$work/with-glibc" "$work/tar/quorate" "$GLIBC_SYSROOT"
  .ci/smoke "$work/with-glibc" || fail 'the binary does not work with glibc 2.28'
  echo 'packages: the binary works with glibc 2.28'
fi
if ! command -v dpkg-deb >/dev/null; then
  echo 'packages: the tarball passed; the .deb was skipped because dpkg-deb is not installed'
  exit
fi

members=$(ar t "$work"/out/quorate_*.deb | xargs)
[ "$members" = 'debian-binary control.tar.xz data.tar.xz' ] || fail "the .deb contains $members, but Debian 10 needs xz"
root=$work/root
dpkg-deb -x "$work"/out/quorate_*.deb "$root"
has_licenses "$root/usr/share/doc/quorate" copyright || fail 'the .deb lacks its licenses'
dpkg-deb -e "$work"/out/quorate_*.deb "$work/control"
for script in postinst prerm postrm; do sh -n "$work/control/$script"; done
if command -v systemd-analyze >/dev/null; then
  # systemd-analyze checks that the binary exists, so point the unit at the extracted package.
  sed "s|/usr/bin/quorate|$root/usr/bin/quorate|" "$root/usr/lib/systemd/system/quorate.service" >"$work/quorate.service"
  errors=$(systemd-analyze verify --recursive-errors=no "$work/quorate.service" 2>&1) || fail "$errors"
fi
# Use the packaged settings, except for the data directory and the port.
quorate=("${emulator[@]}" "$root/usr/bin/quorate")
"${quorate[@]}" serve --config "$root/etc/quorate/quorate.toml" --data-dir "$work/data" \
  --http-listen 127.0.0.1:0 --grpc-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 >"$work/log" 2>&1 &
node=$!
for ((tried = 0; tried < 100; tried++)); do
  "${quorate[@]}" health --data-dir "$work/data" >/dev/null 2>&1 && break
  kill -0 "$node" 2>/dev/null || break
  sleep 0.1
done
"${quorate[@]}" health --data-dir "$work/data" || fail "$(cat "$work/log")"
# The systemd test needs a native binary, and root and namespaces, which a container may not provide.
if [ -z "$sysroot" ] && [ "$(stat -f -c %T /)" != overlayfs ] && [ -x /lib/systemd/systemd ] &&
  unshare --mount --pid --fork true; then
  deploy/packages/systemd.sh "$work"/out/quorate_*.deb
fi
echo 'packages: the tarball and the .deb passed'
