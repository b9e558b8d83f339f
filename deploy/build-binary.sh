#!/usr/bin/env bash
# Builds the binary that images and packages have in them, and prints its path: static where that can be done.
#
#   deploy/build-binary.sh        of the files that are here
#   deploy/build-binary.sh URL    of what is committed in a git repository, by `cargo install --git`
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
triple=$(rustc -vV | sed -n 's/^host: //p')
repository=${1:-}

# build FOLDER [FLAG...]: prints the path of a binary that runs. FOLDER is where cargo builds with those flags.
build() {
  local folder=$1 binary=$1/quorate
  shift
  if [ -n "$repository" ]; then
    binary=$folder/installed/bin/quorate
    cargo install --git "$repository" quorate-server --locked --target-dir "$target" --root "$folder/installed" "$@"
  else
    cargo build --release --locked -p quorate-server --bin quorate "$@"
  fi >&2 || return
  "$binary" --version >/dev/null || return
  printf '%s\n' "$binary"
}

# Static: one file is all that is needed. The explicit --target keeps the flags away from build scripts and
# macros; linux_getrandom asks the kernel itself, where else /dev/urandom would be opened, which a scratch
# image may lack.
RUSTFLAGS='-C target-feature=+crt-static --cfg getrandom_backend="linux_getrandom"' \
  build "$target/$triple/release" --target "$triple" || {
  echo 'build-binary: no static binary here, building a dynamic one' >&2
  build "$target/release"
}
