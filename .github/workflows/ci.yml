# Runs `.ci/run`, and beside it the model and the mutants. release.yml calls this workflow, so a release needs both.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: gate, command: .ci/run}
          - {name: checkers, command: ./dev run sabotage model traces explorations mutants}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # Some tests read the files of the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/bin
            ~/.cargo/registry
            ~/.cache/synod-target
          key: cargo-${{ matrix.name }}-${{ runner.os }}-${{ hashFiles('rust-toolchain.toml', '.cargo/config.toml', '**/Cargo.lock') }}
          restore-keys: cargo-${{ matrix.name }}-${{ runner.os }}-
      # A cache is saved only under a new key, so the key has every input of storage/rocksdb/build: the script, the crates and the compiler.
      - id: rocksdb
        run: echo "inputs=$({ grep -A1 -E '^name = "(librocksdb|lz4)-sys"' Cargo.lock; clang++ --version; } | sha256sum | cut -c 1-16)" >>"$GITHUB_OUTPUT"
      - uses: actions/cache@v4
        with:
          path: ~/.cache/synod-rocksdb
          key: rocksdb-${{ runner.os }}-${{ runner.arch }}-${{ steps.rocksdb.outputs.inputs }}-${{ hashFiles('storage/rocksdb/build') }}
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      # It installs the S3 server, Kubernetes and actionlint.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The tests of power failures and full disks mount a file system, which needs root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" ${{ matrix.command }}
      # The caches are saved without root.
      - run: sudo chown -R "$USER" ~/.cargo ~/.cache
