name: Set up
description: Installs the toolchains of the tests and restores the build cache.
inputs:
  cache:
    description: Name of the cache, which jobs with the same builds share.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-java@v6
      with: { distribution: temurin, java-version: "25" }
    - name: Install a newer Maven than the runners have
      shell: bash
      run: |
        mvn -q -B dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory="$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >> "$GITHUB_PATH"
    # Without it, the testbed compiles Kubernetes.
    - uses: mamba-org/setup-micromamba@v3
      with: { init-shell: none }
    - uses: actions/setup-go@v7
      with: { go-version: "1.27", cache: false }
    - uses: actions/setup-node@v7
      with: { node-version: "26" }
    - uses: actions/setup-python@v7
      with: { python-version-file: .python-version }
    - uses: actions/cache@v6
      with:
        path: |
          ~/.cache/klamm
          ~/.cargo/registry
        key: ${{ inputs.cache }}-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', 'e2e/**/go.sum') }}
        restore-keys: ${{ inputs.cache }}-${{ runner.arch }}-
