name: Set up
description: Installs the toolchains of the tests and restores the build cache.
inputs:
  cache:
    description: Name of the cache, which jobs with the same builds share.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-java@v4
      with: { distribution: temurin, java-version: "25" }
    - uses: actions/setup-go@v5
      with: { go-version: "1.27", cache: false }
    - uses: actions/setup-node@v4
      with: { node-version: "26" }
    - uses: actions/setup-python@v5
      with: { python-version-file: .python-version }
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/klamm
          ~/.cargo/registry
        key: ${{ inputs.cache }}-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', 'e2e/**/go.sum') }}
        restore-keys: ${{ inputs.cache }}-${{ runner.arch }}-
