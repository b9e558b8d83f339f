#!/usr/bin/env bash
# Assembles a builder image for deploy/Dockerfile on a Debian or Ubuntu host that cannot pull images.
# The image has the host's Rust toolchain and C compiler, and the crates of Cargo.lock, so a build in
# it needs no network.
#
#   deploy/assemble-builder.sh IMAGE
set -euo pipefail
cd "$(dirname "$0")/.."
image=${1:?usage: deploy/assemble-builder.sh IMAGE}
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

readonly PACKAGES=(bash binutils coreutils dash diffutils findutils gcc grep libc-bin libc6-dev make mawk sed)

# Prints the files of the packages and their dependencies. /bin and /lib are links into /usr.
package_files() {
  apt-cache depends --recurse --installed --important "${PACKAGES[@]}" | grep '^[a-z]' |
    # The list includes alternatives that are not installed.
    { xargs dpkg-query --listfiles 2>/dev/null || true; } |
    sed -E 's,^/(bin|lib|lib64)/,/usr&,' | grep -E '^/usr/(bin|include|lib|lib64|libexec)/' | sort -u
}

mkdir -p "$root"/{.cargo,tmp,usr/lib64,usr/local}
package_files | cut -c 2- | tar -c -C / --no-recursion --files-from - | tar -x -C "$root"
ln -s usr/{bin,lib,lib64} "$root"
ln -sf gcc "$root/usr/bin/cc"
ln -sf mawk "$root/usr/bin/awk"
cp -a "$(rustc --print sysroot)"/{bin,lib} "$root/usr/local"

cargo vendor --locked --respect-source-config --quiet "$root/vendor" >/dev/null
cat >"$root/.cargo/config.toml" <<'CONFIG'
source.crates-io.replace-with = "vendor"
source.vendor.directory = "/vendor"
CONFIG

tar -c -C "$root" . | docker import --change 'ENV PATH=/usr/local/bin:/usr/bin' - "$image" >/dev/null
