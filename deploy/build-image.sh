#!/usr/bin/env bash
# Builds the image quorate:local with the host's toolchain, without a base image or a registry.
#
#   deploy/build-image.sh
#
# QUORATE_IMAGE    image name (default quorate:local)
# QUORATE_PROFILE  Cargo profile: dev, release or dist (default dist)
# QUORATE_BINARY   existing binary to use instead of building one, also of another architecture
# QUORATE_STAGE    directory for the build context (default deploy/stage)
# QUORATE_STAGE_ONLY   only prepare the build context, without calling Docker
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/architecture.sh
image=${QUORATE_IMAGE:-quorate:local}
stage=${QUORATE_STAGE:-deploy/stage}

log() { printf 'build-image: %s\n' "$*" >&2; }

binary=${QUORATE_BINARY:-}
if [ -z "$binary" ]; then
  profile=${QUORATE_PROFILE:-dist}
  [[ $profile =~ ^(dev|release|dist)$ ]] ||
    { log "QUORATE_PROFILE is \"$profile\", but must be dev, release or dist"; exit 2; }
  # The image gets this host's glibc, so it does not need the portable binary of build-binary.sh.
  cargo build --profile "$profile" --locked -p quorate-server --bin quorate
  binary=${CARGO_TARGET_DIR:-target}/${profile/dev/debug}/quorate
fi

select_architecture "$binary"
rm -rf "$stage"
# The container's user must be able to read the image, whatever the caller's umask.
umask 022
mkdir -p "$stage/image/etc" "$stage/data"
# The image has no symbols. build-packages.sh provides them as a separate file.
"${binutils}objcopy" --strip-all "$binary" "$stage/image/quorate"
chmod 755 "$stage/image/quorate"
# Resolve names with /etc/hosts and then DNS. The container engine mounts hosts and resolv.conf.
echo 'hosts: files dns' >"$stage/image/etc/nsswitch.conf"
deploy/notices/install.sh "$stage/image/licenses"
library_notices=$stage/image/licenses/IMAGE-LIBRARIES.txt
cat deploy/notices/image-libraries.txt >"$library_notices"
# Name the origin of the libraries, so that a recipient of the image can find their source.
[ ! -e /etc/os-release ] || (. /etc/os-release && echo "Built on ${PRETTY_NAME:-Linux}") >>"$library_notices"
# Copy the loader and the shared libraries. Before 2.34, glibc also loads two libraries to resolve names.
list_libraries=(ldd)
[ -z "$sysroot" ] || list_libraries=("${emulator[@]}" -E LD_TRACE_LOADED_OBJECTS=1)
libraries=$("${list_libraries[@]}" "$binary") || true # A static binary has none.
! grep 'not found' <<<"$libraries" >&2 || { log "$binary needs a library that is not installed"; exit 1; }
for path in $(grep -o '/[^ ]*' <<<"$libraries"); do
  install -D "$sysroot$path" "$stage/image$path"
  [[ $path == */libc.so.6 ]] || continue
  grep -ao 'GNU C Library ([[:print:]]*' "$sysroot$path" >>"$library_notices" || true
  for resolver in "${path%/*}"/libnss_{files,dns}.so.2; do
    [ ! -e "$sysroot$resolver" ] || install -D "$sysroot$resolver" "$stage/image$resolver"
  done
done

# Use only the Dockerfile's last stage, so that Docker does not pull the builder image.
sed -n '/^FROM scratch/,$p' deploy/Dockerfile | sed 's/ --from=build//' >"$stage/Dockerfile"

[ -z "${QUORATE_STAGE_ONLY:-}" ] || exit 0

docker build --quiet ${sysroot:+--platform "linux/$architecture"} --tag "$image" "$stage" >/dev/null
log "built $image ($(docker image inspect --format '{{.Size}}' "$image") bytes)"
