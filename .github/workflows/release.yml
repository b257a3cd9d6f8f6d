# Publishes a release when a tag is pushed (see docs/internals/releasing.md). A manual run builds everything, but
# publishes nothing. Build jobs have no publishing permissions, and each publishing job can write to only one
# destination.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
concurrency: release-${{ github.ref }}
env:
  REGISTRY: ${{ vars.REGISTRY }}
jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - run: echo "${REGISTRY:?set this variable in the settings of the repository}"
      - if: github.event_name == 'push'
        run: scripts/release/notes "$GITHUB_REF_NAME"

  checks:
    needs: version
    uses: ./.github/workflows/checks.yml

  programs:
    needs: version
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64 }
          - { runner: ubuntu-24.04-arm, target: aarch64 }
          # Intel Macs are not supported, because ONNX Runtime dropped their wheels in 1.24.
          - { runner: macos-15, target: aarch64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with: { python-version: "3.13" }
      - id: prepare
        run: .github/prepare-runner rust
      # The next two steps mirror client/python/wheel. On Linux, the build runs in a container with an old glibc.
      - run: scripts/sbom --licenses > client/python/LICENSE-THIRD-PARTY
      - uses: PyO3/maturin-action@e83996d129638aa358a18fbd1dfb82f0b0fb5d3b # v1.51.0
        env:
          # This target and the manylinux version below match the ONNX Runtime wheels.
          MACOSX_DEPLOYMENT_TARGET: "14.0"
        with:
          maturin-version: v1.16.0
          rust-toolchain: ${{ steps.prepare.outputs.rust }}
          target: ${{ matrix.target }}
          manylinux: "2_28"
          working-directory: client/python
          args: --release --out dist
      # Use a different output folder, because the container may leave target/ owned by root.
      - run: DIST=$PWD/dist scripts/release/programs client/python/dist/*.whl
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with: { name: "programs-${{ matrix.runner }}", path: dist/files, if-no-files-found: error, retention-days: 7 }

  images:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - run: .github/prepare-runner disk
      - run: scripts/release/images
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with: { name: "images-${{ matrix.runner }}", path: target/dist/images, if-no-files-found: error, retention-days: 7 }

  clients:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - run: scripts/release/clients "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with: { name: clients, path: target/dist/files, if-no-files-found: error, retention-days: 7 }

  assemble:
    needs: [programs, clients]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { pattern: "programs-*", merge-multiple: true, path: target/dist/files }
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { name: clients, path: target/dist/files }
      - run: scripts/release/assemble "$REGISTRY"
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with: { name: files, path: target/dist/files, if-no-files-found: error, retention-days: 7 }

  publish-images:
    if: github.event_name == 'push'
    needs: [checks, images, assemble]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release
    permissions:
      contents: read
      packages: write
      # Identifies the workflow to Sigstore. The package registries only accept tokens from their own environments.
      id-token: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { name: files, path: target/dist/files }
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { pattern: "images-*", merge-multiple: true, path: target/dist/images }
      - run: docker login "${REGISTRY%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: scripts/release/push "$REGISTRY"
      - run: scripts/release/sign
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with: { name: signature, path: target/dist/files/SHA256SUMS.sigstore.json, if-no-files-found: error, retention-days: 7 }

  # Runs after the images are published, because a published wheel can never be replaced.
  publish-wheels:
    needs: publish-images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release-wheels
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { name: files, path: files }
      - run: mkdir dist && mv files/*.whl dist
      - uses: pypa/gh-action-pypi-publish@7245906fb61fa33a13554f9d5fb856fe61758086 # v1.14.3
        # Lets a rerun upload the remaining wheels after a partial failure.
        with: { skip-existing: true }

  publish-npm:
    needs: publish-wheels
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release-npm
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        # Trusted publishing needs npm 11.5.1 or later.
        with: { node-version: "24", package-manager-cache: false }
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { name: files, path: target/dist/files }
      - run: scripts/release/publish-npm "$(npm config get registry)"

  publish-release:
    needs: publish-npm
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with: { persist-credentials: false }
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { name: files, path: target/dist/files }
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with: { name: signature, path: target/dist/files }
      - run: gh auth setup-git && scripts/release/publish-go "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}
      - run: scripts/release/notes "$GITHUB_REF_NAME" > notes.md
      - run: >-
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$PRERELEASE"
          --title "Omma ${GITHUB_REF_NAME#v}" --notes-file notes.md target/dist/files/*
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-rc.') }}
