# Step runner and the steps of `.ci/run`. Sourced by `.ci/run` and `.ci/full`.
# shellcheck shell=bash

set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
export CARGO_TERM_COLOR=never CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# Makes tests/interop fail, instead of skipping, when it cannot install a client.
export INTEROP_REQUIRED=1
tools="$CARGO_TARGET_DIR/ci-tools"
export PATH="$tools/bin:$PATH"
mkdir -p "$tools/bin" "$tools/logs"

# shellcheck disable=SC2034 # read by the scripts that source this file
readonly QUICK_STEPS=(format shellcheck workflows lint type-check build tests licenses kubernetes alerts console)
# Only these steps may report that the machine cannot run them (exit code 77): they need a Git
# host, a container engine or root. Any other step that cannot run fails.
readonly OPTIONAL_STEPS=(advisories compose pods real-kubernetes)
# No step takes this long unless it hangs.
readonly STEP_TIMEOUT_SECONDS=2400

results=()
failed=0

contains() {
  local expected=$1 item
  shift
  for item; do [ "$item" != "$expected" ] || return 0; done
  return 1
}

# Runs the function `step_<name>` and records the result.
run_step() {
  local name=$1 started=$SECONDS log="$tools/logs/$1.log" code
  echo "=== $name"
  # shellcheck disable=SC2016 # expanded by the inner shell
  timeout --kill-after=10 "$STEP_TIMEOUT_SECONDS" bash -c \
    "$(declare -f); tools=\$1; set -uo pipefail; step_${name//-/_}" step "$tools" 2>&1 </dev/null | tee "$log"
  code=${PIPESTATUS[0]}
  if ((code == 0)); then
    results+=("ok   $name ($((SECONDS - started))s)")
  elif ((code == 77)) && contains "$name" "${OPTIONAL_STEPS[@]}"; then
    results+=("SKIP $name: $(tail -n 1 "$log")")
  else
    results+=("FAIL $name (exit $code, $((SECONDS - started))s)")
    failed=1
  fi
}

# select_steps ALL... -- REQUESTED...: sets `selected`. No requested step selects all of them.
select_steps() {
  local all=() name
  while [ "$1" != -- ]; do all+=("$1") && shift; done
  shift
  for name; do
    contains "$name" "${all[@]}" || { echo "unknown step '$name'; the steps are: ${all[*]}" >&2; exit 2; }
  done
  selected=("$@")
  # shellcheck disable=SC2034 # read by the caller
  [ $# -gt 0 ] || selected=("${all[@]}")
  rm -f "$tools"/logs/*.log
  changed_before=$(git status --porcelain --untracked-files=no 2>/dev/null)
}

# Prints the summary and exits with 1 if any step failed.
finish() {
  if [ "$(git status --porcelain --untracked-files=no 2>/dev/null)" != "$changed_before" ]; then
    git status --short --untracked-files=no
    results+=("FAIL tracked files changed during the run")
    failed=1
  fi
  echo
  echo "=== test results"
  cat "$tools"/logs/*tests.log 2>/dev/null | awk '
    /^(test result:|error: |SKIP)|\.\.\. FAILED$/ { print }
    /^test result:/ { passed += $4; failed += $6; ignored += $8 }
    END { if (passed + failed) printf "tests: %d passed, %d failed, %d skipped\n", passed, failed, ignored }'
  echo "=== summary after ${SECONDS}s"
  printf '%s\n' "${results[@]}"
  exit "$failed"
}

# debian_tool COMMAND PACKAGE: installs the package unless the command exists.
debian_tool() {
  command -v "$1" >/dev/null && return
  apt-get install -y -qq "$2" >/dev/null 2>&1 || { apt-get update -qq && apt-get install -y -qq "$2"; }
}

# conda_tool COMMAND [PACKAGE]: installs the conda-forge package unless the command exists.
conda_tool() {
  command -v "$1" >/dev/null && return
  command -v micromamba >/dev/null &&
    micromamba create -y -q -p "$tools/conda-$1" -c conda-forge "${2:-$1}" &&
    ln -sf "$tools/conda-$1/bin/$1" "$tools/bin/"
}

# cargo_tool NAME VERSION: builds the tool from crates.io unless the command exists.
cargo_tool() {
  command -v "$1" >/dev/null || cargo install "$1" --version "$2" --debug --locked --root "$tools"
}

rust_component() { cargo "$1" --version >/dev/null 2>&1 || rustup component add "$2"; }

step_format() { rust_component fmt rustfmt && cargo fmt --all --check; }

step_shellcheck() {
  debian_tool shellcheck shellcheck &&
    git grep -lzE '^(#!.*(/| )(ba)?sh$|# shellcheck shell=)' -- ':!*.rs' ':!*.md' |
    xargs -0 shellcheck --external-sources --severity=warning
}

step_workflows() {
  { conda_tool actionlint || GOBIN=$tools/bin go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.7; } &&
    actionlint .github/workflows/*.yml
}

step_lint() {
  rust_component clippy clippy &&
    # The fuzz targets are a separate workspace, so no other step notices an outdated lock file.
    cargo metadata --locked --format-version 1 --manifest-path tests/fuzz/Cargo.toml >/dev/null &&
    cargo clippy --workspace --all-targets --locked -- -D warnings
}

# Checks each crate without its tests and without the features that other crates enable.
step_type_check() {
  local crate
  for crate in core raft server; do cargo check --locked -p "quorate-$crate" || return; done
}

# A separate step, because compiling and running the tests together can approach the step timeout.
step_build() { cargo test --workspace --no-run; }

# The README's test command. It includes an HTTP client (Python) and a gRPC client (Java).
# `--show-output` lets the summary list the tests that this machine cannot run.
step_tests() {
  debian_tool dig bind9-dnsutils && debian_tool ip iproute2 && debian_tool curl curl &&
    conda_tool weed seaweedfs &&
    cargo test --workspace --no-fail-fast -- --show-output
}

cargo_deny() { { conda_tool cargo-deny || cargo_tool cargo-deny 0.20.2; } && cargo deny "$@"; }

step_licenses() { cargo_deny --locked check licenses bans sources; }

step_kubernetes() { deploy/kubernetes/check.sh; }

step_alerts() { deploy/prometheus/check.sh; }

# Type checks, lints and the main browser journeys. Uses the binary that `tests` built.
step_console() { tests/console/run; }
