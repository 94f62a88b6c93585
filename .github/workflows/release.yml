# Releases the version of a tag. The logic is in deploy/package/release, which also runs on any other machine.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v4
        with:
          # The recorded passes of the release tier must follow the last release.
          fetch-depth: 0
          persist-credentials: false
      - run: deploy/package/release check "$GITHUB_REF_NAME"

  ci:
    needs: check
    uses: ./.github/workflows/ci.yml

  upgrade:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The last release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - run: ./dev upgrade-test

  compile:
    needs: check
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    # Debian 12 has the oldest glibc of the supported systems. Binaries linked on the runner itself would not start there.
    container: rust:1.100.1-bookworm
    # The node is compiled twice, for profile-guided optimisation.
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: deploy/package/release compile packages/release
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.architecture }}
          path: packages/release
          if-no-files-found: error
          retention-days: 7

  publish:
    needs: [ci, upgrade, compile]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      REGISTRY: ghcr.io/${{ github.repository_owner }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
          path: packages/release
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - run: sudo apt-get update && sudo apt-get install --yes buildah skopeo
      - run: deploy/package/release assemble packages/release "$REGISTRY"
      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin "${REGISTRY%%/*}" <<<"$TOKEN"
          helm registry login --username "$GITHUB_ACTOR" --password-stdin "${REGISTRY%%/*}" <<<"$TOKEN"
      - run: deploy/package/release push packages/release "$REGISTRY"
      - run: deploy/package/release publish packages/release
        env:
          GH_TOKEN: ${{ github.token }}
