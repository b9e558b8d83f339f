#!/usr/bin/env bash
# Builds the packages of this checkout and prints their paths: a tarball with the binary, a tarball
# with debug symbols, and a .deb with a systemd unit and a system user.
#
#   deploy/build-packages.sh [DIRECTORY]
#
# DIRECTORY        output directory (default target/packages)
# QUORATE_ARCH     architecture to build for: x86_64 or aarch64 (default: that of this host)
# QUORATE_BINARY   existing binary to use instead of building one (deploy/build-binary.sh, with zig)
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/architecture.sh
out=${1:-${CARGO_TARGET_DIR:-target}/packages}
binary=${QUORATE_BINARY:-$(deploy/build-binary.sh)}
select_architecture "$binary"
version=$("${emulator[@]}" "$binary" --version | cut -d ' ' -f 2)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"
umask 022

# The debug link lets a debugger find and verify the symbol file.
name=quorate-$version-linux-$machine
mkdir -p "$work/$name"
"${binutils}objcopy" --only-keep-debug "$binary" "$work/quorate.debug"
"${binutils}objcopy" --strip-all --add-gnu-debuglink="$work/quorate.debug" "$binary" "$work/$name/quorate"
chmod 755 "$work/$name/quorate"
chmod 644 "$work/quorate.debug"
cp deploy/quorate.toml README.md CHANGELOG.md "$work/$name/"
deploy/notices/install.sh "$work/$name"
tar --owner=0 --group=0 --numeric-owner -C "$work" -czf "$out/$name.tar.gz" "$name"
tar --owner=0 --group=0 --numeric-owner -C "$work" -czf "$out/$name-debug.tar.gz" quorate.debug \
  -C "$name" LICENSE THIRD-PARTY-NOTICES.txt
printf '%s\n' "$out/$name.tar.gz" "$out/$name-debug.tar.gz"

command -v dpkg-deb >/dev/null || { echo 'build-packages: dpkg-deb is not installed; skipping the .deb' >&2; exit 0; }
deb=$work/deb
install -D "$work/$name/quorate" "$deb/usr/bin/quorate"
install -D -m 644 deploy/packages/quorate.service "$deb/usr/lib/systemd/system/quorate.service"
mkdir -p "$deb/etc/quorate" "$deb/usr/share/bash-completion/completions" "$deb/DEBIAN"
sed 's|^#data_dir = .*|data_dir = "/var/lib/quorate"|' deploy/quorate.toml >"$deb/etc/quorate/quorate.toml"
"${emulator[@]}" "$binary" completion bash >"$deb/usr/share/bash-completion/completions/quorate"
deploy/notices/install.sh "$deb/usr/share/doc/quorate"
mv "$deb"/usr/share/doc/quorate/{LICENSE,copyright}
install -m 755 deploy/packages/{postinst,prerm,postrm} "$deb/DEBIAN/"
echo /etc/quorate/quorate.toml >"$deb/DEBIAN/conffiles"
glibc=$("${binutils}objdump" -p "$binary" | sed -n 's/.* GLIBC_\([0-9.]*\)$/\1/p' | sort -V | tail -n 1)
cat >"$deb/DEBIAN/control" <<CONTROL
Package: quorate
Version: $version
Architecture: $architecture
Maintainer: Quorate <quorate@localhost>
Depends: passwd${glibc:+, libc6 (>= $glibc)}
Installed-Size: $(du -sk --exclude=DEBIAN "$deb" | cut -f 1)
Section: admin
Priority: optional
Description: Nacos-compatible configuration and service discovery server
 Quorate implements the Nacos APIs, so existing clients work unchanged.
 Three nodes form a highly available Raft cluster.
CONTROL
# Ubuntu's dpkg-deb defaults to zstd, which dpkg cannot read before Debian 12.
dpkg-deb -Zxz --root-owner-group --build "$deb" "$out/quorate_${version}_$architecture.deb" >/dev/null
printf '%s\n' "$out/quorate_${version}_$architecture.deb"
