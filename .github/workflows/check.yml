# The suites of .ci/run, one in each job and none skipped. See ./check --help.
name: check

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  suite:
    name: ${{ matrix.suite }}
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        suite: [static, lint, tests, crashes, clusters, simulation, releases, interop, modules, peers]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the linter and the tests of upgrades need the releases
          persist-credentials: false
      - uses: ./.github/actions/check
        with:
          arguments: --strict --only ${{ matrix.suite }}
          cache: ${{ matrix.suite }}

  platform:
    name: ${{ matrix.name }}
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        include:
          # Its memory order is weaker than that of amd64, and it has system calls and assembly of its own.
          - name: arm64
            runner: ubuntu-24.04-arm
            arguments: --strict --only static,tests,crashes
          # It has pages of 16 KiB, and none of the Linux-only system calls.
          - name: macos
            runner: macos-15
            arguments: --short
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/check
        with:
          arguments: ${{ matrix.arguments }}
          cache: ${{ matrix.name }}

  full:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/check
        with:
          arguments: --full
          cache: full
      - name: Keep the inputs that fuzzing has found
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"
