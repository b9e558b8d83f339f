#!/bin/sh
# Mutation test for the simulation. Builds a copy of Quorate with the bugs in mutants.patch, enables
# one at a time, and runs the random and dedicated seeds. Prints one row per mutant: its name, the
# first failing seed and the violation.
# Usage: tests/simulation/mutants.sh [NAME...]
# QUORATE_SIM_SEEDS=FROM..TO selects the random seeds.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
patch=$root/tests/simulation/mutants.patch
export QUORATE_SIM_SEEDS="${QUORATE_SIM_SEEDS:-1..101}"
# Use a separate target directory: cargo would confuse the copy's crates with the repository's.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$root/target}/mutants"
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
(cd "$root" && git ls-files -z | tar --null -cf - -T -) | tar -xf - -C "$copy"
cd "$copy"
git apply "$patch"
simulate() {
    tests/run-matching -q -p quorate-server --test simulation -- _hold_ regression_seeds:: "$@"
}
# Fails here if the build or a filter is broken. Below, that would look like a caught mutant.
simulate --list >/dev/null
# shellcheck disable=SC2046 # each name is a separate argument
[ $# -gt 0 ] || set -- $(sed -n 's/.*mutant("\([a-z-]*\)").*/\1/p' "$patch" | sort -u)
escaped=0
for name in "$@"; do
    if QUORATE_MUTANT=$name simulate --nocapture >run.txt 2>&1; then
        echo "| $name | ESCAPED under $QUORATE_SIM_SEEDS |"
        escaped=1
    else
        # Parallel tests interleave their output, so the match may start in the middle of a line.
        caught=$(grep -oE 'seed [0-9]+: .*' run.txt | sed 's/^seed //' | sort -n | head -n 1)
        echo "| $name | ${caught%%:*} |${caught#*:} |" | sed "s|/tmp/[^ ]*/||g" | cut -c 1-220
    fi
done
exit $escaped
