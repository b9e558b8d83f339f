#!/usr/bin/env bash
# Builds and checks the Linux files of a release for one architecture: the tarballs, the .deb and an
# image archive for `docker load`. The release workflow runs it for each architecture.
#
#   deploy/build-release.sh TAG [DIRECTORY]
#
# TAG              vVERSION, which must match the binary's version
# DIRECTORY        output directory (default target/packages)
# QUORATE_ARCH     x86_64 or aarch64 (default: that of this host)
# QUORATE_BINARY   existing binary to use instead of building one (deploy/build-binary.sh)
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/architecture.sh
[ $# -gt 0 ] || { echo 'usage: deploy/build-release.sh TAG [DIRECTORY]' >&2; exit 2; }
version=${1#v}
out=${2:-${CARGO_TARGET_DIR:-target}/packages}
QUORATE_BINARY=${QUORATE_BINARY:-$(deploy/build-binary.sh)}
export QUORATE_BINARY QUORATE_IMAGE=quorate:$version
select_architecture "$QUORATE_BINARY"
found=$("${emulator[@]}" "$QUORATE_BINARY" --version)
[ "$found" = "quorate $version" ] || { echo "build-release: the tag is $1, but the binary is $found" >&2; exit 1; }

deploy/packages/check.sh >&2
deploy/build-packages.sh "$out"
deploy/build-image.sh
# Docker can run another architecture only if the host has registered an emulator.
[ -n "$sysroot" ] || docker run --rm --network none "$QUORATE_IMAGE" --version >&2
archive=$out/quorate-$version-image-$machine.tar.gz
docker save "$QUORATE_IMAGE" | gzip >"$archive"
printf '%s\n' "$archive"
