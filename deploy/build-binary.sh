#!/usr/bin/env bash
# Builds the release binary for images and packages, and prints its path. The binary is statically
# linked if the toolchain allows it.
#
# `deploy/build-binary.sh` builds the working tree.
# `deploy/build-binary.sh URL` builds the last commit of a Git repository, with `cargo install
# --git`.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
triple=$(rustc -vV | sed -n 's/^host: //p')
repository=${1:-}

# build DIRECTORY [FLAG...]: builds with the given Cargo flags, checks that the binary runs, and
# prints its path. DIRECTORY is Cargo's output directory for those flags.
build() {
  local directory=$1 binary=$1/quorate
  shift
  if [ -n "$repository" ]; then
    binary=$directory/installed/bin/quorate
    # Cargo assumes that files in its Git cache never change, and would reuse an earlier commit's build.
    rm -rf "$directory"/.fingerprint/quorate-* "$target"/release/.fingerprint/quorate-*
    cargo install --git "$repository" quorate-server --locked --target-dir "$target" --root "$directory/installed" "$@"
  else
    cargo build --release --locked -p quorate-server --bin quorate "$@"
  fi >&2 || return
  "$binary" --version >/dev/null || return
  printf '%s\n' "$binary"
}

# The explicit --target keeps the static linking flags away from build scripts and macros.
# linux_getrandom uses the system call instead of /dev/urandom, which a scratch image may lack.
RUSTFLAGS='-C target-feature=+crt-static --cfg getrandom_backend="linux_getrandom"' \
  build "$target/$triple/release" --target "$triple" || {
  echo 'build-binary: the static build failed; building a dynamic binary' >&2
  build "$target/release"
}
