#!/usr/bin/env bash
# Installs a release on new testbeds from its files alone: from install.yaml, and with one `helm install` in 256 MiB.
# Usage: e2e/kube/install-release.sh target/dist
set -euo pipefail
testbed=$(realpath "$(dirname "$0")/testbed")
export KLAMM_KUBE=release
work=$(mktemp -d)
trap '"$testbed" down; rm -rf "$work"' EXIT
cp "${1:?name the directory that cargo xtask dist wrote}"/* "$work"
cd "$work"
sha256sum --check --quiet SHA256SUMS
zstd --decompress --quiet ./*.image.tar.zst
tar --extract --file klamm-*-linux-*.tar.gz
head --bytes 75000000 /dev/urandom | base64 --wrap 1000 >sent
export PATH=$work:$PATH
kubectl() { "$testbed" kubectl "$@"; }

for method in manifest helm; do
  "$testbed" up --nodes 1
  "$testbed" load ./*.image.tar
  if [ "$method" = manifest ]; then
    kubectl apply --server-side --filename install.yaml
  else
    "$testbed" helm install klamm-operator klamm-operator-*.tgz --namespace klamm-system --create-namespace \
      --set crds.enabled=true --set resources.limits.memory=64Mi
  fi >/dev/null
  kubectl --namespace klamm-system rollout status deployment/klamm-operator --timeout=2m
  kubectl apply --filename minimal.yaml
  kubectl wait --for=condition=Ready cluster.klamm.io/demo --timeout=2m
  kubectl klamm produce hello --file sent
  kubectl klamm consume hello --exit-at-end | cmp - sent
  pods() { kubectl get pods --all-namespaces --selector app.kubernetes.io/name=klamm -o "jsonpath={.items[*]$1}"; }
  [ "$(pods '.status.containerStatuses[0].restartCount')" = "0 0" ]
  echo "$method: 100 MB read back, no restarts, memory limits $(pods '.spec.containers[0].resources.limits.memory')"
  "$testbed" down
done
