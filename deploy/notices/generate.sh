#!/usr/bin/env bash
# Prints the notices of the crates in Cargo.lock. Requires cargo-about; `.ci/full notices` installs
# it, and replaces crates.txt with this output.
set -euo pipefail
cd "$(dirname "$0")"
errors=$(mktemp)
trap 'cat "$errors" >&2; rm "$errors"' EXIT
# Offline, the output depends only on the files in the crates.
cargo fetch --locked
cargo about generate --frozen --fail --config about.toml --manifest-path ../../crates/server/Cargo.toml about.hbs \
  2>"$errors" | sed 's/[[:space:]]*$//'
# If a file of about.toml has changed, cargo-about omits it with only a warning.
[ ! -s "$errors" ]
