#!/usr/bin/env bash
# The version before this one: its image `klamm:previous` and its charts, in the present folder.
set -euo pipefail
repository=$(git -C "$1" rev-parse --show-toplevel)
mkdir source
git -C "$repository" archive "$(cat commit)" | tar --extract --directory source
ln -s source/charts charts
# An archive of that image which was built before.
if [ -n "${PREVIOUS_IMAGE:-}" ]; then
  cp "$PREVIOUS_IMAGE" klamm.tar
  exit
fi
export CARGO_TARGET_DIR=$PWD/target
cd source
cargo run --quiet --package xtask -- image --profile dev --name klamm:previous --output ../klamm.tar
rm -rf "$CARGO_TARGET_DIR"
