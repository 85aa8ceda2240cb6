name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    # .ci/run installs Debian's packages, and its tests create namespaces, mount a tmpfs, call pidfd_getfd and listen on ::1.
    container:
      image: rust:1.100-bookworm
      options: --init --privileged --shm-size 1g --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version-file: bench/go.mod
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # Debian's compiler is too old for the tests' C23, and the runner's Python needs a newer C library than Debian's.
      - run: |
          micromamba create -y -q -p /opt/languages -c conda-forge gcc=16 "python=$(cat .python-version)"
          echo /opt/languages/bin >>"$GITHUB_PATH"
      # The checkout belongs to another user than the container's.
      - run: git config --global --add safe.directory "$PWD"
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
      # The cache keeps only Cargo's files, so the tools of an earlier run would be incomplete.
      - run: rm -rf target/tools
      - run: .ci/run
      - run: .ci/macos
