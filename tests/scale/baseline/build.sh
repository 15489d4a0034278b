#!/usr/bin/env bash
# Builds this benchmark on the hub's core of 0.5.0, as FOLDER/target/release/tests-scale. It needs that commit.
set -euo pipefail
folder=$(realpath -m "${1:?usage: build.sh FOLDER}")
cd "$(dirname "$0")/.."
mkdir -p "$folder"
git -C ../.. archive 444127f0 | tar -x -C "$folder"
cp -rT . "$folder/tests/scale"
cp baseline/engine.rs "$folder/tests/scale/src/engine.rs"
cd "$folder"
sed -i '/^hub-delivery/d' tests/scale/Cargo.toml
sed -i 's|"tests/bench",|& "tests/scale",|' Cargo.toml
CARGO_TARGET_DIR=target cargo build --release -p tests-scale
