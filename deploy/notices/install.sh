#!/usr/bin/env bash
# Writes the two license files that accompany every copy of the binary: LICENSE, and
# THIRD-PARTY-NOTICES.txt for the crates, their C code and the console's packages.
#
#   deploy/notices/install.sh DIRECTORY
set -euo pipefail
directory=${1:?usage: deploy/notices/install.sh DIRECTORY}
root=$(dirname "$0")/../..
umask 022
mkdir -p "$directory"
cat "$root/LICENSE" >"$directory/LICENSE"
cat "$root/deploy/notices/crates.txt" "$root/crates/server/console/dist/LICENSES.txt" >"$directory/THIRD-PARTY-NOTICES.txt"
