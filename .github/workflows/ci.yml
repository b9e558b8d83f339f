# Runs .ci/run for every change, and .ci/full once a week or on request.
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
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The scripts install Debian packages, and the tests create network and mount namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds earlier releases from their commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the client toolchains
        run: |
          apt-get update -qq
          apt-get install -y -qq openjdk-17-jdk-headless maven python3-venv python3-pip iproute2
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Run the checks
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - name: Run the checks and the long tests
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/full
