# Checks that take too long for a pull request. Each night uses new simulator seeds.
name: long-runs
on:
  schedule: [{ cron: "17 2 * * *" }]
  workflow_dispatch:
permissions: { contents: read }
jobs:
  run:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: simulate
            arguments: --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}5000
          - name: simulate
            arguments: --workload transactions --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}5000
          - name: simulate
            arguments: --workload undeletes --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}2000
          - name: simulate
            arguments: --workload groups --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}5000
          - { name: groups, arguments: "" }
          - name: simulate
            arguments: --workload queues --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}5000
          - name: simulate
            arguments: --workload recovery --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}5000
          - name: simulate
            arguments: --workload mirror --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}5000
          - name: simulate
            arguments: --workload drills --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}5000
          - name: simulate
            arguments: --workload lasting-faults --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}2000
          - name: simulate
            arguments: --workload outages --brokers 5 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}2000
          - name: simulate
            arguments: --workload copies --brokers 3 --jobs 4 --seeds ${{ github.run_number }}0000..${{ github.run_number }}2000
          - name: simulate
            arguments: --via-bucket --brokers 3 --jobs 4 --seeds ${{ github.run_number }}00000..${{ github.run_number }}20000
          - { name: test, arguments: --all }
          - { name: test, arguments: scheduled }
          - { name: check, arguments: dashboards }
          - { name: check, arguments: dashboards --alerts }
          - { name: timings, arguments: "" }
          - { name: exactly-once, arguments: "" }
          - { name: schemas, arguments: "" }
          - name: nemesis
            arguments: --runs 5 --seed ${{ github.run_number }}0
          - { name: migration, arguments: "" }
          - { name: cost, arguments: "" }
          - { name: pressure, arguments: "" }
          - { name: limits, arguments: "" }
          - { name: mutants, arguments: "" }
          - { name: conformance, arguments: "" }
          - { name: seaweedfs, arguments: "" }
          - { name: minio, arguments: "" }
          - { name: e2e, arguments: --part 1/8 }
          - { name: e2e, arguments: --part 2/8 }
          - { name: e2e, arguments: --part 3/8 }
          - { name: e2e, arguments: --part 4/8 }
          - { name: e2e, arguments: --part 5/8 }
          - { name: e2e, arguments: --part 6/8 }
          - { name: e2e, arguments: --part 7/8 }
          - { name: e2e, arguments: --part 8/8 }
          - { name: e2e, arguments: 96 112 --dist target/dist }
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
        # The upgrade scenarios build earlier releases.
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/setup
        with: { cache: long-runs }
      - if: matrix.name == 'exactly-once'
        run: sudo apt-get update && sudo apt-get install --yes postgresql
      - if: contains(matrix.arguments, '--alerts')
        run: sudo apt-get update && sudo apt-get install --yes strace
      - if: matrix.name == 'conformance'
        run: sudo apt-get update && sudo apt-get install --yes libzstd-dev
      - if: matrix.name == 'e2e'
        run: sudo apt-get update && sudo apt-get install --yes haproxy postgresql
      - if: matrix.name == 'seaweedfs'
        run: |
          "$CONDA/bin/conda" create --yes --override-channels --channel conda-forge --prefix "$RUNNER_TEMP/weed" seaweedfs=4.18
          echo "$RUNNER_TEMP/weed/bin" >> "$GITHUB_PATH"
      - if: matrix.name == 'minio'
        run: |
          "$CONDA/bin/conda" create --yes --override-channels --channel conda-forge --prefix "$RUNNER_TEMP/minio" minio-server=2025.01.20.14.49.07
          echo "$RUNNER_TEMP/minio/bin" >> "$GITHUB_PATH"
      - if: contains(matrix.arguments, '--dist')
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/run dist --output target/dist
      # Network namespaces, cgroups and the Kubernetes testbed need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/run ${{ matrix.name }} ${{ matrix.arguments }}
      - name: Make the cache readable
        if: always()
        run: sudo chown -R "$USER" ~/.cache/klamm ~/.cargo
  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: fuzz/run 900
      - run: fuzz/run 900 schemas
