#!/usr/bin/env bash
# Builds a release's image, `klamm:COMMIT`, and extracts its charts, into the current directory.
# Usage: build.sh REPOSITORY COMMIT
set -euo pipefail
repository=$(git -C "$1" rev-parse --show-toplevel)
mkdir source
git -C "$repository" archive "$2" | tar --extract --directory source
ln -s source/charts charts
# An archive that was built before, unless it holds another release.
if [ -n "${PREVIOUS_IMAGE:-}" ] && [[ $(tar -xOf "$PREVIOUS_IMAGE" index.json) == *"klamm:$2\""* ]]; then
  cp "$PREVIOUS_IMAGE" klamm.tar
  exit
fi
export CARGO_TARGET_DIR=$PWD/target
# A release copies shared libraries to the paths where it finds them, but the image's loader searches only the standard ones.
LD_LIBRARY_PATH=/usr/lib/$(uname -m)-linux-gnu
export LD_LIBRARY_PATH
# A fully optimized build takes an hour, and an unoptimized one overloads two cores in scenario 112.
# Only the crates that every record passes through are optimized.
mkdir .cargo
{
  echo '[profile.dev]'
  echo 'debug-assertions = false'
  for crate in auth broker bucket client engine storage wire world aws-lc-sys bytes lz4-sys rustls tokio zstd-sys; do
    echo "package.$crate.opt-level = 1"
  done
} > .cargo/config.toml
cd source
cargo run --quiet --package xtask -- image --profile dev --name "klamm:$2" --output ../klamm.tar
rm -rf "$CARGO_TARGET_DIR"
