#!/usr/bin/env bash
# Publishes a release to an OCI registry, and prints both references. Requires crane and Helm.
#
#   REPOSITORY:VERSION                  the image, for amd64 and arm64
#   REPOSITORY/charts/quorate:VERSION   the Helm chart, whose default image is the one above
#
#   deploy/publish.sh TAG REPOSITORY [DIRECTORY]
#
# TAG          vVERSION, which must match the chart's version
# REPOSITORY   HOST/PATH, such as registry.example.com/team/quorate; converted to lower case
# DIRECTORY    directory with both image archives of deploy/build-release.sh (default target/packages)
#
# QUORATE_REGISTRY_USER       user for this run (default: the credentials of `docker login`)
# QUORATE_REGISTRY_PASSWORD   that user's password or token
# QUORATE_PLAIN_HTTP          if not empty, allows a registry without TLS
#
# A second run adds what is missing. It fails if the registry has other content for this version.
set -euo pipefail
[ $# = 2 ] || [ $# = 3 ] || { echo 'usage: deploy/publish.sh TAG REPOSITORY [DIRECTORY]' >&2; exit 2; }
archives=${3:+$(realpath -m -- "$3")}
cd "$(dirname "$0")/.."
: "${archives:=${CARGO_TARGET_DIR:-target}/packages}"
tag=$1
version=${tag#v}
repository=${2,,}
registry=${repository%%/*}
image=$repository:$version
chart=$repository/charts/quorate
declare -rA MACHINES=([amd64]=x86_64 [arm64]=aarch64)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

log() { printf 'publish: %s\n' "$*" >&2; }
fail() { log "$*"; exit 1; }

# Without a host, crane would select Docker Hub.
[[ $repository =~ ^(localhost|[^/]*[.:][^/]*)(/[a-z0-9._-]+)+$ ]] ||
  fail "the repository is \"$2\", but must have the form HOST/PATH, without a scheme or a tag"
for tool in crane helm; do
  command -v "$tool" >/dev/null || fail "$tool not found; install it and add it to PATH"
done
crane=(crane ${QUORATE_PLAIN_HTTP:+--insecure})
helm_options=(${QUORATE_PLAIN_HTTP:+--plain-http})

unpack_images() {
  local architecture archive
  for architecture in "${!MACHINES[@]}"; do
    archive=$archives/quorate-$version-image-${MACHINES[$architecture]}.tar.gz
    [ -f "$archive" ] || fail "$archive not found; build it with deploy/build-release.sh"
    gzip -dc "$archive" >"$work/$architecture.tar"
  done
}

package_chart() {
  local found values=$work/quorate/values.yaml
  cp -R deploy/kubernetes/chart "$work/quorate"
  cp LICENSE "$work/quorate"
  found=$(sed -n 's/^version: //p' "$work/quorate/Chart.yaml")
  [ "$found" = "$version" ] || fail "the tag is \"$tag\", but the chart's version is $found"
  # Replace the image's name and tag, and the comment above them.
  sed -i "/^image:/,/^  tag:/c image:\n  name: \"$repository\"\n  tag: \"$version\"" "$values"
  helm package "$work/quorate" --destination "$work" >/dev/null
}

# Keeps the credentials in a temporary file that both tools read.
log_in() {
  export DOCKER_CONFIG=$work/docker HELM_REGISTRY_CONFIG=$work/docker/config.json
  [ -n "${QUORATE_REGISTRY_PASSWORD:-}" ] || fail 'QUORATE_REGISTRY_USER is set, but QUORATE_REGISTRY_PASSWORD is not'
  printf %s "$QUORATE_REGISTRY_PASSWORD" |
    crane auth login "$registry" --username "$QUORATE_REGISTRY_USER" --password-stdin >/dev/null
}

# exists REFERENCE: exits unless the registry states whether it has the reference. After any other
# error, a push could replace a published version.
exists() {
  local error
  error=$("${crane[@]}" manifest "$1" 2>&1 >/dev/null) && return
  [[ $error =~ MANIFEST_UNKNOWN|NAME_UNKNOWN|NOT_FOUND ]] || fail "cannot look up $1: $error"
  return 1
}

conflict() { fail "$1 is already published with other content; release a new version, or delete that one from the registry"; }

compare_image() {
  local architecture built published
  for architecture in "${!MACHINES[@]}"; do
    built=$(crane digest --tarball "$work/$architecture.tar")
    published=$("${crane[@]}" digest --platform "linux/$architecture" "$image")
    [ "$built" = "$published" ] || conflict "$image"
  done
  log "$image is already published"
}

# Compares the files, because a chart's digest depends on their modification times.
compare_chart() {
  mkdir "$work/built" "$work/published"
  tar -xzf "$work/quorate-$version.tgz" -C "$work/built"
  helm pull "oci://$chart" --version "$version" --untar --untardir "$work/published" "${helm_options[@]}" >&2
  diff -r "$work/published/quorate" "$work/built/quorate" >&2 || conflict "$chart:$version"
  log "$chart:$version is already published"
}

# Pushes each architecture by its digest, so that the tag appears only when the image is complete.
push_image() {
  local architecture reference manifests=()
  for architecture in amd64 arm64; do
    reference=$repository@$(crane digest --tarball "$work/$architecture.tar")
    "${crane[@]}" push "$work/$architecture.tar" "$reference" >/dev/null
    [[ $("${crane[@]}" config "$reference") == *"\"architecture\":\"$architecture\""* ]] ||
      fail "the archive for ${MACHINES[$architecture]} contains an image of another architecture"
    manifests+=(--manifest "$reference")
  done
  # The images have Docker's media types, whose configuration can hold a HEALTHCHECK.
  "${crane[@]}" index append --docker-empty-base "${manifests[@]}" --tag "$image" >/dev/null
}

push_chart() { helm push "$work/quorate-$version.tgz" "oci://${chart%/*}" "${helm_options[@]}" >&2; }

package_chart
unpack_images
[ -z "${QUORATE_REGISTRY_USER:-}" ] || log_in
# Find every conflict before the first push. The chart comes last, because it refers to the image.
pushes=()
if exists "$image"; then compare_image; else pushes+=(push_image); fi
if exists "$chart:$version"; then compare_chart; else pushes+=(push_chart); fi
for push in "${pushes[@]}"; do "$push"; done
printf '%s\n' "$image" "oci://$chart:$version"
