# Everything that a person runs. `just` lists it.

_default:
    @just --list --unsorted

# Three members on loopback, ready for etcdctl.
demo:
    cargo run

# After an edit of a protocol, such as raft: its tests, the bug scripts, 200 seeds and the small searches.
loop protocol:
    tests/loop {{protocol}}

# The everyday tests: all without real processes, and a short one with them for each feature.
test:
    cargo test --workspace

# The other tests of real processes, or those whose names contain a filter.
processes *filters:
    cargo test --workspace --test cli -- {{filters}}

# What must pass before a change lands.
ci:
    .ci/run

# The checks that a release must pass; or `long`, `benchmarks`, or a name from `just prove --list` (tools/prove/README.md).
prove *names:
    @python3 -m tools.prove {{names}}

# The tests that read other projects' public test files, from a directory laid out as tests/data/README.md says.
oracles directory:
    .ci/oracles {{quote(directory)}}

# Format and lint, as CI does.
lint:
    cargo fmt --all
    cargo clippy --workspace --all-targets -- -D warnings

# Regenerate the golden traces; read the difference before committing it.
golden:
    SYNOD_UPDATE=1 cargo test --workspace --test protocols golden::

# Generate the certificate chains again, and record which of them etcd admits (tests/data/etcd/certificates); `programs` is a directory with etcd 3.7.4.
record-certificates programs:
    tests/data/etcd/certificates/generate > tests/data/etcd/certificates/chains.json
    SYNOD_UPDATE=1 SYNOD_ETCD="$(realpath {{programs}})" cargo test --workspace --test cli tls::matrix::the_record_is_etcds -- --ignored

# Regenerate store/api/src/gen, after a change in proto/ or an upgrade of prost.
protobuf:
    cargo run --package xtask --features protobuf

# Commands a second through three processes with synced logs: the synod crate beside openraft.
bench-library *args:
    cargo run --release --manifest-path bench/library/Cargo.toml --target-dir target -- {{args}}

# The SQLite example with 5 GB of data, and under kill -9; needs 35 GB in TMPDIR.
sqlite *flags:
    cargo build --release --package replicated-sqlite
    bench/sqlite target/release/replicated-sqlite {{flags}}

# One fuzz target for so long (tools/fuzz/fuzz_targets). Needs `cargo install cargo-fuzz` and a C++ compiler; no nightly.
fuzz target seconds="60":
    tools/fuzz/run {{seconds}} {{target}}

# Record what etcdctl prints, for the comparison in the tests; `programs` is a directory with etcd and etcdctl 3.7.5.
record-etcdctl programs:
    SYNOD_UPDATE=1 SYNOD_ETCD="$(realpath {{programs}})" cargo test --workspace --test cli as_etcdctl::comparison::the_record_is_etcdctls -- --ignored

# Record what a real etcd does with every key of its configuration file; the tests replay it. Needs that etcd's source in Go's module cache.
config-keys etcd:
    tests/data/etcd/record-config-keys {{etcd}} "$(go env GOMODCACHE)"

# The static binary, the Debian package, the images and the chart, each tested, in target/release-VERSION (packages/README.md).
release:
    @python3 -m tools.prove --again release

# Packages the library and the checker into target/package, and builds each from its package. Publishes nothing.
package *flags:
    packages/crates {{flags}}

# The tour and the playground as static files that work offline (docs/reference/playground.md).
site directory="target/site":
    cargo build --release
    lab/play/site target/release/synod {{quote(directory)}}
