# Runs the full test suite on Linux, and the unit tests on macOS for `klamm up`.
name: ci
on:
  push: { branches: [main] }
  pull_request:
permissions: { contents: read }
jobs:
  test:
    strategy:
      fail-fast: false
      matrix: { os: [ubuntu-24.04, ubuntu-24.04-arm] }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with: { cache: test }
      # Network namespaces, cgroups and the Kubernetes testbed need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/run
      - name: Make the cache readable
        if: always()
        run: sudo chown -R "$USER" ~/.cache/klamm ~/.cargo
  laptop:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo test -p world -p wire -p engine -p storage -p broker
      - run: cargo build -p klamm
  supply-chain:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
      - run: go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.7
