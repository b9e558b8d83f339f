# Builds the binary, packages and container images (amd64 and arm64) for a version tag, and
# attaches them to a draft release. Publishes the image and the Helm chart to this repository's registry.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install zig
        run: |
          python3 -m venv "$RUNNER_TEMP/zig"
          "$RUNNER_TEMP/zig/bin/pip" install ziglang==0.13.0
          echo "$RUNNER_TEMP"/zig/lib/python3*/site-packages/ziglang >>"$GITHUB_PATH"
      - name: Build and check the archives, the package and the image
        env:
          RUSTUP_TOOLCHAIN: "1.95"
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          deploy/build-release.sh "$GITHUB_REF_NAME" dist
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: dist
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build and check the binary
        run: |
          rustup toolchain install 1.95 --profile minimal
          cargo +1.95 build --profile dist --locked
          .ci/smoke target/dist/quorate
          mkdir dist
          deploy/notices/install.sh target/dist
          tar -czf "dist/quorate-${GITHUB_REF_NAME#v}-macos-aarch64.tar.gz" \
            -C target/dist quorate LICENSE THIRD-PARTY-NOTICES.txt
      - uses: actions/upload-artifact@v7
        with:
          name: macos
          path: dist
          if-no-files-found: error

  publish:
    needs: [build, macos]
    # The macOS archive is optional.
    if: ${{ !cancelled() && needs.build.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
          path: dist
      - uses: mamba-org/setup-micromamba@v3
        id: tools
        with:
          environment-name: publish
          create-args: crane=0.21 kubernetes-helm=4.2
          init-shell: none
      - name: Publish the image and the chart
        env:
          TOOLS: ${{ steps.tools.outputs.environment-path }}
          QUORATE_REGISTRY_USER: ${{ github.actor }}
          QUORATE_REGISTRY_PASSWORD: ${{ github.token }}
        run: PATH=$TOOLS/bin:$PATH deploy/publish.sh "$GITHUB_REF_NAME" "ghcr.io/$GITHUB_REPOSITORY" dist >references
      - name: Create or complete the draft release
        working-directory: dist
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          { read -r image && read -r chart; } <../references
          sha256sum quorate* >SHA256SUMS
          gh release view "$GITHUB_REF_NAME" >/dev/null ||
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag \
              --notes "Image: \`$image\`. Helm chart: \`$chart\`. See CHANGELOG.md for changes and upgrade steps."
          gh release upload "$GITHUB_REF_NAME" quorate* SHA256SUMS --clobber
