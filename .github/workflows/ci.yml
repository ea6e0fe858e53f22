name: CI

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
  ci:
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        step: [test, check, clients, compare]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
        with:
          cache-key: ${{ matrix.step }}
      - uses: ./.github/actions/languages
        if: matrix.step == 'clients' || matrix.step == 'compare'
      - name: Cache the foreign clients and Apache Kafka
        uses: actions/cache@v5
        if: matrix.step == 'clients' || matrix.step == 'compare'
        with:
          path: |
            ~/.m2/repository
            ~/.npm
            ~/.cache/pip
            ~/.cache/go-build
            ~/go/pkg/mod
          key: downloads-${{ matrix.step }}-${{ hashFiles('**/pom.xml', '**/package-lock.json', '**/requirements.txt', '**/go.sum') }}
          restore-keys: downloads-${{ matrix.step }}-
      - run: .ci/run ${{ matrix.step }}

  # These run what a user types. Only `.ci/run` denies warnings, so a new lint fails none of them.
  systems:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: current Rust, runner: ubuntu-24.04, toolchain: stable }
          - { name: Linux on arm64, runner: ubuntu-24.04-arm, toolchain: 1.100.1 }
          - { name: macOS, runner: macos-15, toolchain: 1.100.1 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
        with:
          toolchain: ${{ matrix.toolchain }}
      - run: make test

  windows:
    runs-on: windows-2025
    timeout-minutes: 90
    steps:
      # Tests compare files of the repository byte by byte.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - run: cargo test --locked --workspace --no-fail-fast

  check-targets:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - run: make check-targets

  licences:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
        with:
          toolchain: stable
      - run: make licences
