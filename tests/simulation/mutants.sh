#!/bin/sh
# Shows that the simulation has teeth: makes a copy of Quorate that can be broken in the ways of mutants.patch, and
# runs seeds with each, with those that were chosen for a fault, until some catch it. Prints a row for each: the
# way, the first seed, the broken promise.
# Usage: tests/simulation/mutants.sh [NAME...]; QUORATE_SIM_SEEDS=FROM..TO as for the tests.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
patch=$root/tests/simulation/mutants.patch
export QUORATE_SIM_SEEDS="${QUORATE_SIM_SEEDS:-1..101}"
# A directory of its own: cargo takes the copy's crates for those of the repository.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$root/target}/mutants"
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
(cd "$root" && git ls-files -z | tar --null -cf - -T -) | tar -xf - -C "$copy"
cd "$copy"
git apply "$patch"
promises() {
    tests/run-matching -q -p quorate-server --test simulation -- promises chosen:: "$@"
}
# Fails here if the build or a filter is broken. Below, that would look like a caught mutant.
promises --list >/dev/null
# shellcheck disable=SC2046 # a word for each name
[ $# -gt 0 ] || set -- $(sed -n 's/.*mutant("\([a-z-]*\)").*/\1/p' "$patch" | sort -u)
escaped=0
for name in "$@"; do
    if QUORATE_MUTANT=$name promises --nocapture >run.txt 2>&1; then
        echo "| $name | ESCAPED under $QUORATE_SIM_SEEDS |"
        escaped=1
    else
        # Tests that run side by side begin a line for each other.
        caught=$(grep -oE 'seed [0-9]+: .*' run.txt | sed 's/^seed //' | sort -n | head -n 1)
        echo "| $name | ${caught%%:*} |${caught#*:} |" | sed "s|/tmp/[^ ]*/||g" | cut -c 1-220
    fi
done
exit $escaped
