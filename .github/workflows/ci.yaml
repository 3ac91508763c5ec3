# Runs the default stages of the test suite on Linux, the README's commands on macOS, and the image on Docker and kind.
name: ci
on:
  push: { branches: [main] }
  pull_request:
permissions: { contents: read }
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm]
        # Together these are the default stages of `cargo xtask test`, which a test of xtask checks.
        stages:
          - format tidy codegen scripts alerts lint
          - build unit slow tools
          - seeds
          - processes readme
          - scenario
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
        with: { cache: "test ${{ matrix.stages }}" }
      # Network namespaces, cgroups and the Kubernetes testbed need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/run test ${{ matrix.stages }}
      - name: Make the cache readable
        if: always()
        run: sudo chown -R "$USER" ~/.cache/klamm ~/.cargo
  laptop:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: cargo test
      - run: cargo clippy --workspace --all-targets
  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: sudo apt-get update && sudo apt-get install --yes kcat
      - run: scripts/check-image-cache.sh
      - name: Build the image
        run: |
          image=$(docker compose config --images)
          echo "IMAGE=$image" >> "$GITHUB_ENV"
          docker compose build --build-arg PROFILE=dev --build-arg "BUILT_FROM_COMMIT=${GITHUB_SHA::12}"
          docker run --rm "$image" --version | grep "${GITHUB_SHA::12}"
      - name: Run it with Docker and Compose
        run: scripts/check-image.sh
      - uses: azure/setup-helm@v5
        with: { version: v4.2.0 }
      - uses: helm/kind-action@v1
        with: { version: v0.34.0, cluster_name: kind, kubectl_version: v1.38.0 }
      - run: e2e/kube/checks/chart-rendering.sh
      - name: Install with Helm, and send a record
        run: |
          kind load docker-image "$IMAGE"
          helm install klamm-operator charts/klamm-operator --namespace klamm-system --create-namespace --set crds.enabled=true --wait
          helm test klamm-operator --namespace klamm-system
          kubectl apply -f manifests/samples/orders.yaml
          kubectl wait --for=condition=Ready klamm --all --timeout=5m
          kubectl exec --stdin demo-0 -- klamm produce order-placed --bootstrap demo-bootstrap:9092 <<< teapot
          kubectl exec demo-0 -- klamm consume order-placed --exit-at-end --bootstrap demo-bootstrap:9092 | grep -x teapot
          helm uninstall klamm-operator --namespace klamm-system --wait
      - run: scripts/demo.sh
      - if: failure()
        run: kubectl get pods,events --all-namespaces
  supply-chain:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
      - run: go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
