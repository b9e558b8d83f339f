#!/usr/bin/env bash
# Checks that crates.txt names every crate in the binary with its locked version, and no crate that
# Cargo.lock lacks. Needs only Cargo.
set -euo pipefail
cd "$(dirname "$0")/../.."
export LC_ALL=C

targets=$(sed -n 's/^targets = //p' deploy/notices/about.toml | tr -d '[]",')
options=(--locked --package quorate-server --edges 'normal,no-proc-macro' --prefix none --format '{p}')
for target in $targets; do options+=(--target "$target"); done
shipped=$(cargo tree "${options[@]}" | awk 'NF && $1 !~ /^quorate-/ { print $1, substr($2, 2) }' | sort -u)
locked=$(awk -F '"' '/^name = / { name = $2 } /^version = "/ { print name, $2 }' Cargo.lock | sort -u)
listed=$(sed -n 's/^Crate: //p' deploy/notices/crates.txt | sort -u)

differences=$(
  comm -23 <(echo "$shipped") <(echo "$listed") | sed 's/^/missing: /'
  comm -13 <(echo "$locked") <(echo "$listed") | sed 's/^/not in Cargo.lock: /'
)
if [ -n "$differences" ]; then
  printf '%s\n' "$differences" 'error: deploy/notices/crates.txt is out of date; run .ci/full notices and commit the file' >&2
  exit 1
fi
echo "the notices cover all $(wc -l <<<"$shipped") crates in the binary"
