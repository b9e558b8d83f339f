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

steps=() results=() logs=() failed=0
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
  # An ignored test is not counted, because it belongs to another step.
  awk '/^error: |\.\.\. FAILED$/ { print }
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

# Runs the steps that the arguments select, even after a failure. Exits with 1 if any step failed.
main() {
  local selected=() list='' resume='' name changes
  for name; do
    case $name in
      --list) list=1 ;;
      --resume) resume=1 ;;
      -h | --help) sed -n '2,/^# shellcheck/ { /shellcheck/d; s/^# \?//p }' ".ci/${0##*/}" && exit ;;
      *)
        [ -n "$name" ] && [ -n "${timeouts[$name]:-}" ] ||
          { echo "unknown step '$name'; the steps are: ${steps[*]}" >&2; exit 2; }
        selected+=("$name")
        ;;
    esac
  done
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
