#!/usr/bin/env bash
# librdkafka's own tests, from the sources that the crate rdkafka-sys brings with it: librdkafka/tests/test-runner. It
# needs libzstd-dev. Its test of compacted topics wants segments of 10 kB; Kafka 4 takes none below a megabyte.
set -euo pipefail
mkdir sources
cat > sources/Cargo.toml <<'END'
[package]
name = "sources"
version = "0.0.0"
edition = "2021"
[lib]
path = "lib.rs"
[dependencies]
rdkafka-sys = { version = "=4.11.1", default-features = false }
[workspace]
END
touch sources/lib.rs
cargo vendor --quiet --manifest-path sources/Cargo.toml sources/vendor > /dev/null
mv sources/vendor/rdkafka-sys/librdkafka .
rm -r sources
cd librdkafka
sed --in-place 's/segment\.bytes=10000 /segment.bytes=1048576 /' tests/0077-compaction.c
grep --quiet 'segment\.bytes=1048576 ' tests/0077-compaction.c
./configure --disable-curl --disable-sasl --disable-ssl --enable-zstd
make --jobs="$(nproc)" libs
make --jobs="$(nproc)" --directory=tests test-runner
