#!/usr/bin/env bash
# Mutation test for the simulation. Builds a copy of Quorate with the bugs in mutants.patch, enables
# one at a time, and runs seeds until one fails. That seed must pass without the bug. Prints one row
# per mutant: its name, the seed and the violation.
#
#   tests/simulation/mutants.sh [NAME...]    all mutants by default
#
# QUORATE_SIM_SEEDS=FROM..TO selects the random seeds.
set -euo pipefail
cd "$(dirname "$0")/../.."
patch=$PWD/tests/simulation/mutants.patch
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export QUORATE_SIM_SEEDS=${QUORATE_SIM_SEEDS:-1..101}
unset QUORATE_SIM_SEED QUORATE_MUTANT
readonly RANDOM_SEEDS=invariants_hold_for_default_seeds

# Prints the test that must detect a mutant.
test_for() {
  case $1 in
    applied-entries-ignored | first-handshakes-skipped) echo acknowledged_writes_survive_outdated_copy_of_leader ;;
    clients-stay) echo clients_leave_node_that_receives_no_updates ;;
    damaged-node-votes) echo acknowledged_writes_survive_log_damage_and_faults_during_repair ;;
    minority-removes-instances) echo instances_stay_listed_while_no_node_has_quorum ;;
    names-not-synced) echo restart_syncs_directory_after_kill_during_rename ;;
    no-hand-over-when-full) echo leader_transfers_leadership_when_disk_is_full ;;
    no-relay) echo instances_stay_listed_while_one_link_is_broken ;;
    previous-connection-ignored) echo deregistration_after_move_removes_instance ;;
    rejection-is-final) echo go_client_registers_again_after_rejection ;;
    retry-is-progress) echo retries_without_progress_end_wait_with_alarm ;;
    silent-peer-awaited | transfer-not-awaited) echo starting_node_waits_only_for_instances_of_responding_peers ;;
    truncation-not-synced) echo log_truncation_survives_power_loss_after_snapshot_install ;;
    *) echo "$RANDOM_SEEDS" ;;
  esac
}

mapfile -t known < <(grep -o 'mutant("[a-z-]*")' "$patch" | cut -d '"' -f 2 | sort -u)
[ $# -gt 0 ] || set -- "${known[@]}"
[ $# -gt 0 ] || { echo 'the patch has no mutants' >&2; exit 1; }
for name; do
  [[ " ${known[*]} " == *" $name "* ]] || { echo "unknown mutant '$name'; the mutants are: ${known[*]}" >&2; exit 2; }
done

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -m -C "$copy"
cd "$copy"
git apply "$patch"
# The copy reuses the repository's compiled dependencies. Cargo identifies a crate by its path in the
# workspace, so another path keeps the mutated crates from replacing the real ones.
mv crates mutated && ln -s mutated crates
sed -i 's|"crates/|"mutated/|g' Cargo.toml
simulation=$(CARGO_BUILD_BUILD_DIR=$target CARGO_TARGET_DIR=$copy/target \
  cargo test --locked --workspace --test simulation --no-run --message-format json-render-diagnostics \
    --config profile.dev.package.quorate-core.opt-level=1 --config 'profile.dev.package."*".opt-level=1' |
  sed -n 's|.*"executable":"\([^"]*/simulation-[^"]*\)".*|\1|p')
# A run that is stopped early leaves its files behind.
export TMPDIR=$copy

# Prints `seed N: violation` for the first seed that fails with a mutant, and stops the test.
first_violation() {
  local simulator
  exec 3< <(QUORATE_MUTANT=$1 exec "$simulation" "$(test_for "$1")" --include-ignored --nocapture 2>&1)
  simulator=$!
  grep -a -m 1 -oE 'seed [0-9]+: .*' <&3
  kill "$simulator" 2>/dev/null
  wait "$simulator" || true
}

passes_without_mutant() {
  [ -e "seed-$1.log" ] || QUORATE_SIM_SEED=$1 "$simulation" "$RANDOM_SEEDS" >"seed-$1.log" 2>&1
  grep -aq '^test result: ok. 1 passed' "seed-$1.log"
}

failed=0
for name; do
  caught=$(first_violation "$name")
  seed=${caught%%:*} seed=${seed#seed }
  if [ -z "$caught" ]; then
    echo "error: $name ESCAPED $(test_for "$name")"
    failed=1
  elif passes_without_mutant "$seed"; then
    echo "| $name | $seed |${caught#*:} |" | sed "s|$copy/[^ ]*/||g" | cut -c 1-220
  else
    echo "error: seed $seed also fails without $name"
    failed=1
  fi
done
exit "$failed"
