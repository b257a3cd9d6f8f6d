# Runs every part of .ci/nightly once a day, each on its own runner, and tests the decoder sandbox on macOS.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency: nightly-${{ github.ref }}
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      # The matrix comes from the script, so that a new part is scheduled automatically.
      - id: list
        run: |
          parts=$(.ci/nightly --list | jq --raw-input --null-input --compact-output '[inputs]')
          echo "parts=$parts" >> "$GITHUB_OUTPUT"

  part:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        # The part `upgrade` builds an earlier commit.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        # The oldest supported grpcio has no wheels for recent versions of Python.
        with: { python-version: "3.11" }
      - id: prepare
        run: .github/prepare-runner disk rust tests
      # Restores the cache that checks.yml saves, which requires the same list of paths.
      - uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          key: ${{ steps.prepare.outputs.cache-key }}
          path: |
            ~/.cargo/registry
            ~/.cache/omma-ci/target/compiler
            ~/.cache/omma-ci/target/debug
      # The runner has cgroup v2, which deploy/local-kubernetes does not support, so this part falls back to kind.
      - if: matrix.part == 'kubernetes'
        run: .github/prepare-runner kind
      # The photos are not in the repository. Without these two variables, the parts fail and say what they need.
      - if: (matrix.part == 'quality' || matrix.part == 'requests') && vars.TEST_DATA_URL != ''
        run: |
          curl --fail --location --silent --show-error --output "$RUNNER_TEMP/photos.tar" "$URL"
          echo "$SHA256  $RUNNER_TEMP/photos.tar" | sha256sum --check
          mkdir "$RUNNER_TEMP/photos"
          tar --extract --file "$RUNNER_TEMP/photos.tar" --directory "$RUNNER_TEMP/photos"
          echo "OMMA_TEST_DATA=$RUNNER_TEMP/photos" >> "$GITHUB_ENV"
        env:
          URL: ${{ vars.TEST_DATA_URL }}
          SHA256: ${{ vars.TEST_DATA_SHA256 }}
      # Root is required to build images and to mount file systems.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/nightly "$PART"
        env:
          PART: ${{ matrix.part }}
          # The cache has no release build, so the limit includes a full build.
          OMMA_NIGHTLY_MINUTES: "120"
      - if: failure()
        run: sudo chown -R "$USER" ~/.cache/omma-ci .
      - if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: logs-${{ matrix.part }}
          path: |
            ~/.cache/omma-ci/target/logs
            ~/.cache/omma-ci/target/cluster-logs
            target/fuzz/findings
          include-hidden-files: true
          retention-days: 7

  # What macOS allows a sandbox depends on the SDK that built the program, and releases are built with an older one.
  macos:
    runs-on: xcode-27
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with: { python-version: "3.13" }
      - run: .github/prepare-runner rust
      - run: brew install libheif
      - run: cargo build --locked --workspace --bins && cargo test --locked --workspace --no-run
      - run: cargo test --locked -p omma-sandbox
      - run: target/debug/omma demo helm/files/test --builtin-only
      # These tests decode each image format in the sandbox.
      - run: "cargo test --locked --workspace --test cluster files::"
