#!/usr/bin/env bash
# Builds the image quorate:local with the host's toolchain, without a base image or a registry. Also
# generates deploy/cluster-secret and deploy/first-password if they do not exist.
#
#   deploy/build-image.sh
#
# QUORATE_IMAGE    image name (default quorate:local)
# QUORATE_BINARY   existing binary to use instead of building one
# QUORATE_STAGE    directory for the build context (default deploy/stage)
# QUORATE_STAGE_ONLY   only prepare the build context, without calling Docker
set -euo pipefail
cd "$(dirname "$0")/.."
image=${QUORATE_IMAGE:-quorate:local}
stage=${QUORATE_STAGE:-deploy/stage}

log() { printf 'build-image: %s\n' "$*" >&2; }

# Copies the loader and the shared libraries of a dynamic binary into the image, and the two NSS
# libraries that older glibc versions load at run time to resolve names.
stage_libraries() {
  local path resolver
  ldd "$1" 2>/dev/null | grep -o '/[^ ]*' | sort -u | while read -r path; do
    install -D -m 755 "$(readlink -f "$path")" "$stage/image$path"
  done
  for resolver in libnss_files.so.2 libnss_dns.so.2; do
    path=$(dirname "$(ldd "$1" | grep -o '/[^ ]*libc\.so\.6')")/$resolver
    [ ! -e "$path" ] || install -D -m 755 "$(readlink -f "$path")" "$stage/image$path"
  done
}

binary=${QUORATE_BINARY:-$(deploy/build-binary.sh)}

rm -rf "$stage"
# The container's user must be able to read the image, whatever the caller's umask.
umask 022
mkdir -p "$stage/image/etc" "$stage/data"
# The image has no symbols. build-packages.sh provides them as a separate file.
objcopy --strip-all "$binary" "$stage/image/quorate"
chmod 755 "$stage/image/quorate"
# Resolve names with /etc/hosts and then DNS. The container engine mounts hosts and resolv.conf.
echo 'hosts: files dns' >"$stage/image/etc/nsswitch.conf"
if ldd "$binary" >/dev/null 2>&1 && ! ldd "$binary" | grep -q 'statically linked'; then
  stage_libraries "$binary"
  log "dynamic, with $(find "$stage/image" -name '*.so*' | wc -l) libraries"
else
  log 'static'
fi

[ -z "${QUORATE_STAGE_ONLY:-}" ] || exit 0

# make_secret FILE BYTES: generates a secret. The file is world-readable so that a container can
# mount it directly. On a shared host, restrict access to its directory.
make_secret() {
  [ ! -s "$1" ] || return 0
  head -c "$2" /dev/urandom | od -An -tx1 | tr -d ' \n' >"$1"
  log "generated $1"
}
make_secret deploy/cluster-secret 32
make_secret deploy/first-password 12

# Use only the Dockerfile's last stage, so that Docker does not pull the builder image.
sed -n '/^FROM scratch/,$p' deploy/Dockerfile | sed 's/ --from=build//' >"$stage/Dockerfile"
docker build --quiet --tag "$image" "$stage" >/dev/null
log "built $image ($(docker image inspect --format '{{.Size}}' "$image") bytes)"
