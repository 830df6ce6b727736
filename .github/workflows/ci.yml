name: CI

on:
  push:
    branches: [main]
  pull_request:
  # Advisories appear without a commit.
  schedule:
    - cron: "17 4 * * 1"
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # `.ci/run` needs root on Debian 12. Its tests create network namespaces, mounts and containers, so it runs in a
  # privileged container that has its own Docker daemon.
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      - name: Run .ci/run on Debian 12
        run: |
          docker run --rm --init --privileged --cgroupns host --volume /var/lib/docker \
            --volume "$PWD:/source:ro" --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" \
            rust:1.100-bookworm bash -euc '
              apt-get update -q
              apt-get install -y -q --no-install-recommends docker.io iptables
              dockerd >/var/log/dockerd.log 2>&1 &
              timeout 60 sh -c "until docker info >/dev/null 2>&1; do sleep 1; done" || { cat /var/log/dockerd.log; exit 1; }
              cp -r /source /menagerie
              /menagerie/.ci/run'

  minimum-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the rust-version of Cargo.toml, and the Kerberos headers
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
          sudo apt-get update -q
          sudo apt-get install -y -q --no-install-recommends libkrb5-dev libclang-dev
      - run: cargo check --locked --workspace --all-targets --all-features

  deny:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          arguments: --locked
          command: check

  platforms:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the client and the recipes
        run: cargo build --locked -p menagerie-recipes --features blocking,sasl,schedule,tls,tower
      - name: Build the programs, and run README's example
        if: runner.os == 'macOS'
        run: |
          cargo build --locked -p menagerie -p menagerie-run -p menagerie-recipes --features menagerie-recipes/testing
          cargo run --locked -p menagerie-examples --bin master_worker
