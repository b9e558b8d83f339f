# The step runner of `.ci/run` and `.ci/full`. `.ci/test-runner` tests it.
# shellcheck shell=bash

set -uo pipefail
cd -P "$(dirname "${BASH_SOURCE[0]}")/.." || exit
# The unprivileged test run must be able to read what Cargo writes.
umask 022
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR CARGO_TERM_COLOR=never
tools=$CARGO_TARGET_DIR/ci-tools
export PATH=$tools/bin:$PATH:/usr/sbin:/sbin

steps=() rules=() results=() logs=() failed=0
declare -A timeouts traits

# step NAME TIMEOUT [TRAIT...]: declares a step, which the function `step_NAME` implements. The
# timeout includes compiling from scratch on two cores.
#
#   binary     tests QUORATE_BINARY if that is set
#   optional   may exit with 77 if the machine cannot run it, after printing the reason
#   root       is skipped for other users, except in CI, where that is a failure
step() {
  steps+=("$1")
  timeouts[$1]=$2
  traits[$1]=${*:3}
}

# affects 'STEP...' PATH...: declares that `--changed` selects the steps when one of the paths changes.
# A path is a pattern, in which `*` also matches slashes. It includes the folder and the Rust file of
# that name.
affects() {
  local path name
  for name in $1; do
    is_step "$name" || { echo "a rule names the unknown step '$name'" >&2; exit 2; }
  done
  for path in "${@:2}"; do rules+=("$path $1"); done
}

is_step() { [ -n "$1" ] && [ -n "${timeouts[$1]:-}" ]; }

has_trait() { [[ " ${traits[$1]} " == *" $2 "* ]]; }

# Prints the path of the file that records a step's success. Fails if the tree is not a commit.
record_of() {
  local changes commit binary=''
  changes=$(git status --porcelain) && [ -z "$changes" ] && commit=$(git rev-parse HEAD) || return
  if has_trait "$1" binary && [ -n "${QUORATE_BINARY:-}" ]; then
    binary=-$(cksum <"$QUORATE_BINARY" | tr ' ' -)
  fi
  echo "$tools/passed/$commit/$1$binary"
} 2>/dev/null

has_passed() { [ -e "$(record_of "$1")" ]; }

# Gives the processes of a group ten seconds to clean up, and then kills them.
stop_group() {
  local deadline=$((SECONDS + 10))
  kill -- "-$1" || return 0
  while ((SECONDS < deadline)) && kill -0 -- "-$1"; do sleep 0.1; done
  kill -KILL -- "-$1"
} 2>/dev/null

# execute NAME LOG: runs a step in the process group that `timeout` creates, and then stops the group.
# The output goes through a file, because a leftover process would keep a pipe open.
execute() {
  local running code
  : >"$2"
  timeout --kill-after=20 "${timeouts[$1]}" bash -c \
    "$(declare -f); $(declare -p tools); set -uo pipefail; step_${1//-/_}" >>"$2" 2>&1 </dev/null &
  running=$!
  tail -n +1 -f -s 0.1 --pid "$running" "$2" &
  wait "$running"
  code=$?
  stop_group "$running"
  wait
  return "$code"
}

# Prints the CPU seconds that the runner's finished child processes have used, with their descendants.
cpu_seconds() {
  awk -v hertz="$(getconf CLK_TCK)" '{ sub(/.*\) /, ""); print int(($14 + $15) / hertz) }' "/proc/$$/stat"
}

run_step() {
  local name=$1 started=$SECONDS cpu_before duration log record code outcome
  if has_trait "$name" root && ((EUID != 0)); then
    if [ -n "${CI:-}" ]; then outcome=FAIL failed=1; else outcome=SKIP; fi
    results+=("$outcome $name: needs root")
    return
  fi
  echo "=== $name"
  log=$tools/logs/$name-$(date +%Y%m%d-%H%M%S)-$$.log
  logs+=("$log")
  ln -sf "${log##*/}" "$tools/logs/$name.log"
  record=$(record_of "$name") && rm -f "$record"
  cpu_before=$(cpu_seconds)
  execute "$name" "$log"
  code=$?
  duration="$((SECONDS - started))s, CPU $(($(cpu_seconds) - cpu_before))s"
  echo "=== $name took $duration"
  if ((code == 0)); then
    results+=("ok   $name ($duration)")
    if [ -n "$record" ] && [ "$record" = "$(record_of "$name")" ]; then
      mkdir -p "${record%/*}" && echo "$log" >"$record"
    fi
  elif ((code == 77)) && has_trait "$name" optional; then
    results+=("SKIP $name: $(tail -n 1 "$log")")
  else
    if ((code == 124)); then outcome='timed out'; else outcome="exit $code"; fi
    results+=("FAIL $name ($outcome, $duration): $log")
    failed=1
  fi
}

list_step() {
  local state=pending
  ! has_passed "$1" || state=passed
  printf '%-16s %5s  %-7s  %s\n' "$1" "${timeouts[$1]}" "$state" "${traits[$1]}"
}

print_summary() {
  printf '\n=== test results\n'
  # The message of a panic is repeated here, because a CI service may keep only the end of the output.
  # An ignored test is not counted, because it belongs to another step.
  awk '/^error: |\.\.\. FAILED$/ { print }
    /^thread .* panicked at / { lines = 3 }
    lines-- > 0 { print substr($0, 1, 500) }
    /^test result:/ && $4 + $6 { print; passed += $4; failed += $6 }
    END { if (passed + failed) printf "tests: %d passed, %d failed\n", passed, failed }' /dev/null "${logs[@]}"
  echo "=== summary after ${SECONDS}s, CPU $(cpu_seconds)s"
  printf '%s\n' "${results[@]}"
}

interrupt() {
  local job
  for job in $(jobs -p); do
    stop_group "$job"
    kill "$job" 2>/dev/null
  done
  results+=('FAIL interrupted; continue with --resume')
  print_summary
  exit 130
}

tracked_changes() { git status --porcelain --untracked-files=no 2>/dev/null; }

# changed_files [BASE]: prints the files that differ from the commit at which the branch left BASE,
# including uncommitted and untracked ones. A renamed file appears under both names.
changed_files() {
  local base=$1 fork
  [ -n "$base" ] || base=$(git rev-parse --verify --quiet 'main@{upstream}' 2>/dev/null) || base=main
  fork=$(git merge-base "$base" HEAD) || { echo "cannot compare with '$base'; name a branch or commit" >&2; return 1; }
  git -c core.quotePath=false diff --name-only --no-renames "$fork" &&
    git -c core.quotePath=false ls-files --others --exclude-standard
}

# Prints the steps that a change of the file affects: those of the rules, and the tiers of its tests.
steps_affected_by() {
  local rule pattern
  for rule in "${rules[@]}"; do
    pattern=${rule%% *}
    # shellcheck disable=SC2053 # the right sides are patterns
    if [[ $1 == $pattern || $1 == $pattern/* || $1 == $pattern.rs ]]; then echo "${rule#* }"; fi
  done
  [[ $1 != *.rs || ! -f $1 ]] || sed -n 's/^ *#\[ignore = "\([a-z-]*\): .*/\1/p' "$1"
}

# changed_steps [BASE]: prints the affected steps in the order of their declaration.
changed_steps() {
  local files file name affected=''
  files=$(changed_files "$1") || return
  while IFS= read -r file; do affected+=" $(steps_affected_by "$file")"; done <<<"$files"
  for name in "${steps[@]}"; do
    if [[ " ${affected//$'\n'/ } " == *" $name "* ]]; then echo "$name"; fi
  done
}

# Runs the steps that the arguments select, even after a failure. Exits with 1 if any step failed.
main() {
  local selected=() list='' resume='' changed='' base='' affected name changes
  while [ $# -gt 0 ]; do
    case $1 in
      --list) list=1 ;;
      --resume) resume=1 ;;
      --changed)
        [ ${#rules[@]} -gt 0 ] || { echo 'every change must pass these steps; use .ci/full --changed' >&2; exit 2; }
        changed=1
        if [[ $# -gt 1 && $2 != -* ]] && ! is_step "$2"; then base=$2 && shift; fi
        ;;
      -h | --help) sed -n '2,/^# shellcheck/ { /shellcheck/d; s/^# \?//p }' ".ci/${0##*/}" && exit ;;
      *)
        is_step "$1" || { echo "unknown step '$1'; the steps are: ${steps[*]}" >&2; exit 2; }
        selected+=("$1")
        ;;
    esac
    shift
  done
  if [ -n "$changed" ]; then
    affected=$(changed_steps "$base") || exit 2
    for name in $affected; do [[ " ${selected[*]} " == *" $name "* ]] || selected+=("$name"); done
    [ ${#selected[@]} -gt 0 ] || { echo 'the changes need no step beyond those of .ci/run'; exit 0; }
  fi
  [ ${#selected[@]} -gt 0 ] || selected=("${steps[@]}")
  [ -z "${QUORATE_BINARY:-}" ] || QUORATE_BINARY=$(realpath -e "$QUORATE_BINARY") || exit 2
  if [ -n "$list" ]; then
    for name in "${selected[@]}"; do list_step "$name"; done
    exit 0
  fi

  mkdir -p "$tools/bin" "$tools/logs" || exit
  record_of "${selected[0]}" >/dev/null || echo 'the tree has uncommitted changes, so no step is recorded or resumed'
  changes=$(tracked_changes)
  trap interrupt INT TERM HUP
  for name in "${selected[@]}"; do
    if [ -n "$resume" ] && has_passed "$name"; then results+=("ok   $name (passed earlier)"); else run_step "$name"; fi
  done
  if [ "$(tracked_changes)" != "$changes" ]; then
    tracked_changes
    results+=('FAIL tracked files changed during the run')
    failed=1
  fi
  print_summary
  exit "$failed"
}
