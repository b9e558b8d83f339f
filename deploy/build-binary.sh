#!/usr/bin/env bash
# Builds the Linux binary for packages and published images with Cargo's `dist` profile, and prints
# its path. Requires zig, which links it against glibc 2.28 (RHEL 8) whatever the host's version.
#
#   deploy/build-binary.sh       builds the working tree
#   deploy/build-binary.sh URL   builds the last commit of a Git repository, with `cargo install --git`
#
# QUORATE_ARCH   x86_64 or aarch64 (default: that of this host). For the other architecture, see
#                "Build for another architecture" in docs/getting-started/install.md.
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/architecture.sh
. deploy/zig.sh
target=${CARGO_TARGET_DIR:-target}
[[ ${QUORATE_ARCH:=$(uname -m)} =~ ^(x86_64|aarch64)$ ]] ||
  { echo "build-binary: QUORATE_ARCH is \"$QUORATE_ARCH\", but must be x86_64 or aarch64" >&2; exit 2; }
triple=$QUORATE_ARCH-unknown-linux-gnu
directory=$target/$triple/dist
zig_target=$QUORATE_ARCH-linux-gnu.2.28

compile_with_zig "$triple" "$zig_target"
# With an explicit --target, build scripts and macros keep the host's linker.
CARGO_ENCODED_RUSTFLAGS=-Clinker=$(zig_wrapper "$triple-linker" cc -target "$zig_target")
export CARGO_ENCODED_RUSTFLAGS
options=(--profile dist --locked --target "$triple" --target-dir "$target")

if [ -n "${1:-}" ]; then
  binary=$directory/installed/bin/quorate
  # Cargo assumes that files in its Git cache never change, and would reuse an earlier commit's build.
  rm -rf "$directory"/.fingerprint/quorate-* "$target"/dist/.fingerprint/quorate-*
  cargo install --git "$1" quorate-server --root "$directory/installed" "${options[@]}" >&2
else
  binary=$directory/quorate
  cargo build -p quorate-server --bin quorate "${options[@]}" >&2
fi
select_architecture "$binary"
"${emulator[@]}" "$binary" --version >/dev/null
printf '%s\n' "$binary"
