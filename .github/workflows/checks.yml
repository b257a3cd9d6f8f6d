# Checks every change. A release runs the same checks first.
name: checks
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: checks-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true
jobs:
  tests:
    runs-on: ubuntu-24.04
    # Longer than MAX_MINUTES in .ci/run, so that a slow run still prints the duration of each step.
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        # The oldest version that the client supports.
        with: { python-version: "3.11" }
      - id: prepare
        run: .github/prepare-runner disk rust tests
      # A release uses no cache, so that no earlier run can influence it.
      - if: github.ref_type != 'tag'
        uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          key: ${{ steps.prepare.outputs.cache-key }}
          path: |
            ~/.cargo/registry
            ~/.cache/omma-ci/target/compiler
            ~/.cache/omma-ci/target/debug
      # The disk fault and power failure tests need root to mount file systems.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - if: ${{ !cancelled() }}
        run: sudo chown -R "$USER" ~/.cache/omma-ci ~/.cargo
      # Cache only the dependencies, because .ci/run always recompiles Omma's crates.
      - run: cargo clean --workspace --target-dir ~/.cache/omma-ci/target
      - if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with: { name: cluster-logs, path: ~/.cache/omma-ci/target/cluster-logs, retention-days: 7 }

  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        # The test upgrades from the chart of an earlier commit.
        with: { persist-credentials: false, fetch-depth: 0 }
      - run: .github/prepare-runner disk kind
      - run: deploy/kind/try
      - run: deploy/kind/dev up && deploy/kind/dev up && deploy/kind/dev down
