# The gate is `.ci/run`, the same here and on any machine; this file only gives it one.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    # Cold, RocksDB included, it takes under an hour on two cores; warm, under 25 minutes.
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/bin
            ~/.cargo/registry
            ~/.cache/synod-target
          # RocksDB is rebuilt when the toolchain, the flags or its version change, and the lock file knows its version.
          key: cargo-${{ runner.os }}-${{ hashFiles('rust-toolchain.toml', '.cargo/config.toml', 'Cargo.lock') }}
          restore-keys: cargo-${{ runner.os }}-
      - run: .ci/run
