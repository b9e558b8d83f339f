#!/usr/bin/env bash
# Checks the syntax of the alert rules and runs alerts.test.yaml with promtool. tests/tidy.rs checks
# that the metrics in the rules exist.
#
#   deploy/prometheus/check.sh
#
# If promtool is missing, extracts it from Debian's package (19 MB) without installing it. Exits
# with 77 if the package cannot be downloaded.
#
# The tool is stored in ci-tools/prometheus under CARGO_TARGET_DIR (default: target).
set -euo pipefail
cd "$(dirname "$0")"
tools=${CARGO_TARGET_DIR:-$(git rev-parse --show-toplevel)/target}/ci-tools/prometheus

mkdir -p "$tools"

download() { timeout 60 apt-get download prometheus; }
fetch() {
  cd "$tools" &&
    { download || { timeout 120 apt-get update && download; }; } &&
    dpkg-deb --fsys-tarfile prometheus_*.deb | tar -x --strip-components=3 ./usr/bin/promtool &&
    rm prometheus_*.deb
}

promtool=$(command -v promtool) || promtool=$tools/promtool
if [ ! -x "$promtool" ] && ! (fetch) >"$tools/fetch.log" 2>&1; then
  echo "promtool is missing and cannot be downloaded: $(tail -n 1 "$tools/fetch.log")"
  exit 77
fi
"$promtool" check rules alerts.yaml
"$promtool" test rules alerts.test.yaml
