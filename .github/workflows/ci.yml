# Runs .ci/run and builds for the other platforms on every change. Once a week or on request, it also
# runs each further step of .ci/full as a job of its own.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "0 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
      compose: ${{ steps.list.outputs.compose }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          further=''
          case $GITHUB_EVENT_NAME in schedule | workflow_dispatch)
            further=$(.ci/full --list | grep -vxFf <(.ci/run --list) | cut -d ' ' -f 1) ;;
          esac
          jq -nr --arg further "$further" '$further | split("\n") | map(select(startswith("compose"))) as $compose |
            "parts=\(["required"] + . - $compose)", "compose=\($compose)"' >>"$GITHUB_OUTPUT"

  check:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The scripts install Debian packages, and the tests create network and mount namespaces.
    container:
      image: rust:1.95-bookworm
      # .ci/limit-memory cannot create a cgroup in the container, so the container has the limit.
      # The kubelet needs cgroup controllers, which a container's own cgroup namespace does not delegate,
      # and containerd cannot put overlayfs on the container's overlayfs. These two options are untested.
      options: >-
        --privileged --init
        ${{ startsWith(matrix.part, 'small-') && '--memory 4g --memory-swap 4g' || '' }}
        ${{ matrix.part == 'real-kubernetes' && '--cgroupns=host --volume /tmp' || '' }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade test builds the last release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache@v6
        with:
          path: |
            /usr/local/cargo/registry
            target/debug
          key: debug-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-${{ matrix.part }}
        if: matrix.part == 'required'
      - uses: actions/cache/restore@v6
        with:
          path: |
            /usr/local/cargo/registry
            target/debug
          key: debug-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-required
        if: matrix.part != 'required'
      - name: Run the checks
        env:
          PART: ${{ matrix.part }}
        run: |
          apt-get update -qq
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          if [ "$PART" = required ]; then .ci/run; else .ci/full "$PART"; fi

  # A job container would use the host's Docker engine, but could not reach its published ports or
  # share files with it. So these steps run on the host.
  compose:
    needs: plan
    if: needs.plan.outputs.compose != '[]'
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.compose) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      RUSTUP_TOOLCHAIN: "1.95"
      # The Dockerfile's default, which a runner can pull.
      BUILDER_IMAGE: rust:1.95-bookworm
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: .ci/full "$PART"

  platforms:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: "1.95"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - if: runner.os == 'Linux'
        run: cargo test --workspace --locked
      # The test harness needs /proc and all of 127.0.0.0/8.
      - if: runner.os == 'macOS'
        run: cargo build --locked && .ci/smoke target/debug/quorate

  # The other jobs use the oldest supported Rust. A newer one can pass a flag that zig rejects.
  stable-rust:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: stable
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install zig
        run: |
          python3 -m venv "$RUNNER_TEMP/zig"
          "$RUNNER_TEMP/zig/bin/pip" install ziglang==0.13.0
          echo "$RUNNER_TEMP"/zig/lib/python3*/site-packages/ziglang >>"$GITHUB_PATH"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - name: Build and check the packages
        run: deploy/packages/check.sh
