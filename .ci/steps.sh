# The steps of `.ci/run`, in order. `.ci/full` runs them too. Together they must take at most 60 minutes
# from an empty target directory on two 2 GHz cores; a step that does not fit belongs in `.ci/full`.
# shellcheck shell=bash source-path=SCRIPTDIR

. "$(dirname "${BASH_SOURCE[0]}")/tools.sh"
. "$(dirname "${BASH_SOURCE[0]}")/runner.sh"

step format 5m
step_format() { need rustfmt && cargo fmt --all --check; }

step shellcheck 5m
step_shellcheck() {
  need shellcheck &&
    git grep -lzE '^(#!.*(/| )(ba)?sh$|# shellcheck shell=)' -- ':!*.rs' ':!*.md' |
    xargs -0 shellcheck --external-sources --severity=warning
}

step workflows 10m
step_workflows() { need actionlint && actionlint .github/workflows/*.yml; }

step runner 5m
step_runner() { .ci/test-runner; }

# A change of the product can outdate the patch, which otherwise only the slow `mutants` step reads.
step mutants-patch 5m
step_mutants_patch() { git apply --check tests/simulation/mutants.patch; }

step lint 30m
step_lint() {
  need clippy &&
    # The fuzz targets are a separate workspace, so no other step notices an outdated lock file.
    cargo metadata --locked --format-version 1 --manifest-path tests/fuzz/Cargo.toml >/dev/null &&
    cargo clippy --workspace --all-targets --locked -- -D warnings
}

# The README's first command, which also type-checks the source without its tests.
step type-check 20m
step_type_check() { cargo build --locked; }

# The tests must reuse that binary, which they cannot if they enable more features of a dependency.
step build 40m
step_build() {
  step_type_check || return
  cargo test --workspace --locked --no-run --message-format json-render-diagnostics >"$tools/build.json" || return
  grep -q '"kind":\["bin"\].*"test":false},.*"fresh":true' "$tools/build.json" ||
    { echo 'error: cargo test compiled the product again; enable the features of its tests in the product too'; return 1; }
}

# The README's test command.
step tests 50m
step_tests() { need ip && step_build && .ci/unprivileged cargo test --workspace; }

step clients 40m
step_clients() { need ip curl openssl java && tests/run-tier clients; }

step licenses 20m
step_licenses() { need cargo-deny && cargo deny --locked check licenses bans sources && deploy/notices/check.sh; }

step alerts 5m
step_alerts() { deploy/prometheus/check.sh; }

step smoke 20m binary
step_smoke() { need_binary && .ci/smoke "$QUORATE_BINARY"; }

step docker-context 20m binary
step_docker_context() { need_binary && .ci/docker-context "$QUORATE_BINARY"; }

# Each run replaces the console's node_modules, so only one can run at a time.
# shellcheck disable=SC2120 # .ci/full passes an argument
console_tests() { need node && need_binary && exclusively console tests/console/run "$@"; }

# Type checks, lints and the main browser journeys.
step console 30m binary
step_console() { console_tests; }
