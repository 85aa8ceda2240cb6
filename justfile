# Everything that a person runs. `just` lists it.

_default:
    @just --list --unsorted

# Three members on loopback, ready for etcdctl.
demo:
    cargo run --release

# The whole ordinary test suite.
test:
    cargo test --workspace

# What must pass before a change lands.
ci:
    .ci/run

# The long run: all tests that are too slow for CI; `etcd_directory` has the programs of etcd 3.7.
prove etcd_directory:
    SYNOD_ETCD="$(realpath {{quote(etcd_directory)}})" cargo test --workspace --release --no-fail-fast -- --ignored --skip oracle
    # Without debug assertions, these tests run their full number of cases.
    cargo test --release --no-fail-fast -p synod-check -p synod-fuzz
    cargo test --release -p synod-protocols --features mutants --test protocols mutants::
    cargo clippy --manifest-path bench/library/Cargo.toml --target-dir target --all-targets --locked -- -D warnings
    lab/tls-features/check clusters
    just package
    just backup-sim
    just backup-faults s3
    just backup-faults azure --minutes 5

# The tests that read other projects' public test files, from a directory laid out as testdata/README.md says.
oracles directory:
    .ci/oracles {{quote(directory)}}

# How long the release build, the tests and a change of Raft take (docs/figures.md).
build-times *parts:
    bench/build-times {{parts}}

# Format and lint, as CI does.
lint:
    cargo fmt --all
    cargo clippy --workspace --all-targets -- -D warnings

# Regenerate the golden traces; read the difference before committing it.
golden:
    SYNOD_UPDATE=1 cargo test -p synod-protocols --test protocols golden::

# Generate the certificate chains again, and record which of them etcd admits (testdata/etcd/certificates); `programs` is a directory with etcd 3.7.4.
record-certificates programs:
    bench/certificate-chains > testdata/etcd/certificates/chains.json
    SYNOD_UPDATE=1 SYNOD_ETCD="$(realpath {{programs}})" cargo test -p synod-cli --test cli tls::matrix::the_record_is_etcds -- --ignored

# Write the tables of docs/reference/limits.md from the limits in the sources.
limits:
    cargo xtask limits

# kill -9 of one, two and all members under load, fifty rounds.
crash rounds="50":
    SYNOD_CRASH_ROUNDS={{rounds}} cargo test --release -p synod-cli --test cli crash:: -- --nocapture

# A rolling upgrade under load from each earlier release, with users on where it has them: nothing lost, equal hashes.
upgrade: (_release "52962e6") (_release "c7cbf02") (_release "ebed2391") (_release "ebed2391" "counter" "counter")
    cargo build --release --package synod-cli --package synod-rig --package counter
    bench/upgrade target/releases/52962e6/bin/synod target/release/synod
    bench/upgrade target/releases/c7cbf02/bin/synod target/release/synod --users
    bench/upgrade target/releases/ebed2391/bin/synod target/release/synod --users
    bench/upgrade-library target/releases/ebed2391/bin/counter target/release/counter

# Operator accidents in random combination on real members, 200 rounds: each member serves the cluster's history or refuses.
accidents *args:
    cargo build --release --package synod-cli --package synod-rig
    bench/accidents target/release/synod {{args}}

# A real member loses power while it converts older data, seals values and reclaims space. Needs root.
power-loss: (_release "c7cbf02")
    cargo build --release --package synod-cli --package synod-rig
    bench/power-loss target/releases/c7cbf02/bin/synod target/release/synod

# Builds a program of an earlier commit of this repository into target/releases, once.
_release commit program="synod" directory="cli":
    #!/bin/sh -eu
    root=target/releases/{{commit}}
    [ ! -e $root/bin/{{program}} ] || exit 0
    source=$(mktemp -d) && trap 'rm -rf "$source"' EXIT
    git archive {{commit}} | tar -x -C "$source"
    cargo install --locked --path "$(find "$source" -maxdepth 2 -type d -name {{directory}})" --root $root

# Commands a second through three processes with synced logs: the synod crate beside openraft.
bench-library *args:
    cargo run --release --manifest-path bench/library/Cargo.toml --target-dir target -- {{args}}

# The SQLite example with 5 GB of data, and under kill -9; needs 35 GB in TMPDIR.
sqlite *flags:
    cargo build --release --package replicated-sqlite
    bench/sqlite target/release/replicated-sqlite {{flags}}

# Messages, bytes and syncs for each decision, for every protocol.
messages:
    cargo run --release -- simulate messages

# Every bit of a log flipped, one at a time; and in living clusters, one for each outcome (docs/evidence/figures/).
rot:
    cargo test --release -p synod-wal --test wal rot:: -- --ignored
    cargo test --release -p synod-simulate --test simulate raft:: -- --ignored --nocapture

# How the checker grows, as docs/evidence/checker-growth.svg and as a table (docs/evidence/figures/).
bench-check:
    cargo run --release -p synod-check-cli --example growth docs/evidence/checker-growth.svg
    cargo build --release
    cargo build --release -p synod-check --examples
    bench/checker | tee target/checker.md

# How long the checker takes for a bank of 100,000 operations, of which 3 % time out (docs/checker.md).
bench-bank:
    cargo run --release -p synod-check --example bank

# Histories with one planted anomaly each: is it named, and does the independent verifier accept every explanation (docs/reference/explanations.md)?
explanations histories="10000":
    SYNOD_PLANTED={{histories}} cargo test --release -p synod-check --test check -- --nocapture verified rejected

# Many simulated clusters under faults: `just sweep raft 100000` is a night's work.
sweep protocol="raft" seeds="1000":
    cargo run --release -- simulate --protocol {{protocol}} --seeds {{seeds}}

# Damages files in the simulator and on real members, and prints the figures of docs/reference/repair.md; `seeds` is for each protocol.
repair seeds="3400":
    cargo test --release -p synod-cli --test cli members::repair:: -- --nocapture
    SYNOD_SEEDS={{seeds}} cargo test --release -p synod-simulate --test simulate repair:: -- --include-ignored --nocapture

# How fast simulated time runs on one core (docs/evidence/figures/).
bench-sim:
    cargo run --release -p synod-simulate --example speed

# One cluster lives for a simulated year, with every fault again and again (docs/evidence/simulator/year-raft.md).
year protocol="raft" days="365":
    cargo run --release -- simulate endure --protocol {{protocol}} --days {{days}} --into docs/evidence/simulator/year-{{protocol}}.md

# Our own code with one rule left out at a time, and the seed that shows it (docs/evidence/simulator/mutants-*.md).
mutants protocol="raft":
    cargo run --release -p synod-cli --features mutants -- simulate mutants --protocol {{protocol}} --into docs/evidence/simulator/mutants-{{protocol}}.md

# How soon `synod test` finds the planted bugs of the example nodes (docs/evidence/test.md).
test-bugs filter="":
    cargo build --release
    examples/nodes/test.sh target/release/synod bugs {{filter}}

# The correct example nodes, 100 seeds each under all faults (docs/evidence/test.md).
test-seeds filter="":
    cargo build --release
    examples/nodes/test.sh target/release/synod correct {{filter}}

# etcd, Redis, NATS and Synod under partitions and power loss (docs/evidence/test.md).
test-servers filter="":
    cargo build -p synod-cli --features mutants
    examples/servers/test.sh target/debug/synod {{quote(filter)}}

# Messages a second that `synod test` routes among five nodes (docs/evidence/test.md).
bench-routing:
    cargo build --release -p synod-cli -p synod-harness --bin synod --example relay
    target/release/synod test -w echo --bin target/release/examples/relay --time-limit 10 --store target/store

# Real members under kills, pauses, partitions and membership changes (docs/test-cluster.md): `just test-cluster /usr/bin/etcd --seeds 10`.
test-cluster program="target/release/synod" *flags:
    cargo run --release -- test --cluster {{program}} --store target/store {{flags}}

# The same with a planted bug in every member; the recipe succeeds if the test fails.
test-cluster-mutant mutant="watch-progress-ahead" *flags:
    cargo build -p synod-cli --features mutants
    target/debug/synod test --cluster target/debug/synod --store target/store --nemesis kill,pause,partition --time-limit 20 --seed 1 --test-count 10 -- --mutant={{mutant}} {{flags}}; test $? = 1

# Figure 16 of the Raft paper, and what partial connectivity does (docs/evidence/papers/); before them the Byzantine generals.
papers: generals
    cargo run --release -- simulate papers

# The Byzantine generals, with oral and with signed messages (docs/evidence/papers/generals.md).
generals:
    cargo run --release -- simulate generals --into docs/evidence/papers/generals.md

# The eight shapes of partitions, with three, five and seven replicas (docs/evidence/figures/).
partitions:
    cargo test -p synod-simulate --test simulate partitions:: -- --nocapture

# How long an adversary keeps two duelling proposers from choosing anything (docs/evidence/figures/).
duel:
    cargo run -p synod-protocols --example duel

# One fuzz target for so long (fuzz/fuzz_targets). Needs `cargo install cargo-fuzz` and a C++ compiler; no nightly.
fuzz target seconds="60":
    mkdir -p fuzz/target/grown/{{target}}
    cargo fuzz run -s none {{target}} fuzz/target/grown/{{target}} fuzz/corpus/{{target}} -- -max_total_time={{seconds}} -timeout=10

# Side by side with a real etcd: `just compare /usr/bin/etcd`; everything into target/compare.md and target/compare.json, and with `cargo xtask figures` into docs/evidence/figures/.
compare +etcd:
    bench/compare {{etcd}}

# A quiet client beside a flood, on Synod and on etcd (docs/reference/overload.md). Needs Go.
overload etcd:
    cargo build --release --package synod-cli --package synod-rig
    bench/overload flood target/release/synod {{etcd}}

# The loads of docs/figures.md beside etcd, and that page's tables and charts. Needs h2load, and an hour.
headlines etcd:
    cargo build --release --package synod-cli --package synod-rig
    bench/measure {{etcd}}
    cargo xtask figures

# Ten million keys on one member, beside etcd (docs/evidence/figures/).
huge etcd:
    cargo run --release -- bench compare --etcd {{etcd}} --only huge --rounds 1 --json target/huge.json

# All tables with peers, measured and written into docs/evidence/figures/; further programs as for `stores`. Takes 40 minutes.
figures etcd *programs: (compare etcd "-- --seconds 2") (huge etcd) (stores "--seconds 2 --etcd" etcd programs)
    cargo xtask figures

# Side by side with other stores, as far as their programs are there: `just stores --redis /usr/bin/redis-server --nats nats-server --zookeeper LIB`.
stores *programs:
    cargo run --release -- bench stores {{programs}} --markdown target/stores.md

# Record what etcdctl prints, for the comparison in the tests; `programs` is a directory with etcd and etcdctl 3.7.4.
record-etcdctl programs:
    SYNOD_UPDATE=1 SYNOD_ETCD="$(realpath {{programs}})" cargo test -p synod-cli --test cli as_etcdctl::comparison::the_record_is_etcdctls -- --ignored

# The suites of etcd 3.7, unchanged, against our binary (docs/evidence/e2e-etcd.md). Needs Go's test binaries, see `bench/etcd-suites --help`.
etcd-suites:
    cargo build --release
    bench/etcd-suites

# The same with the suite of etcd 3.4 (docs/evidence/e2e-etcd-3.4.md). Needs Debian's golang-etcd-server-dev, golang-go, etcd-client.
e2e-etcd:
    bench/e2e-etcd

# Record what a real etcd does with every key of its configuration file; the tests replay it. Needs that etcd's source in Go's module cache.
config-keys etcd:
    bench/config-keys {{etcd}} "$(go env GOMODCACHE)"

# A real kube-apiserver on Synod and on etcd, founded as kubeadm does (docs/evidence/kubernetes.md). For the programs see `bench/kube --help`.
kube *flags:
    cargo build --release
    bench/kube {{flags}} --into docs/evidence/kubernetes.md

# What clients see when the leader fails, beside a real etcd (docs/evidence/failover.md). Needs Go and strace, and ten minutes.
failover etcd *flags: (_failover "table" "--chart docs/evidence/failover.svg --etcd" etcd flags)

# The same when each member in turn is cut off from its peers.
failover-cut etcd *flags: (_failover "cut" "--etcd" etcd flags)

# The same cuts under Kubernetes; `programs` is a directory with kube-apiserver and kube-controller-manager.
failover-kube etcd programs *flags: (_failover "kube" "--etcd" etcd "--kubernetes" programs flags)

# Needless elections under load, over slow links, and beside busy processes (docs/evidence/failover.md). Takes 40 minutes.
failover-elections *flags: (_failover "load" flags) (_failover "delay" flags) (_failover "busy" flags)

_failover command *flags:
    cargo build --release --package synod-cli --package synod-failover
    go build -C bench/failover -o ../../target/failover-client .
    target/release/synod-failover {{command}} --synod target/release/synod --json target/failover-{{command}}.json --into docs/evidence/failover.md {{flags}}

# What the continuous backup costs, and what it loses with all disks (docs/reference/backup.md).
backup *flags:
    cargo build --release --package synod-cli --package synod-rig
    bench/backup target/release/synod {{flags}}

# Tests the continuous backup against SeaweedFS; needs `weed`.
backup-s3:
    cargo build --package synod-cli --package synod-rig
    bench/backup-s3 target/debug/synod

# Members under faults against `s3` (needs `weed`), `azure` (`azurite-blob`) or `webdav` (`rclone`), with a restore after each.
backup-faults server="s3" *flags:
    cargo build --package synod-cli --package synod-rig
    bench/backup-faults target/debug/synod --server {{server}} {{flags}}

# The continuous backup in the simulator: seeds, and then its mutants.
backup-sim seeds="10000":
    cargo run --features mutants -- simulate backup --seeds {{seeds}}
    cargo run --features mutants -- simulate backup mutants

# The backup's requests at several rates, and a restore from a week's backup; needs 3 GB in TMPDIR.
backup-cost:
    cargo build --package synod-cli
    bench/backup-cost target/debug/synod

# What each protocol gives and costs, and how that grows with the members; with `cargo xtask figures` into docs/evidence/figures/.
family:
    cargo run --release -- bench family --markdown target/family.md

# What textbooks say of consensus, measured, a page for each claim (docs/evidence/claims/). `just claims ETCD` puts a real etcd beside them.
claims etcd="":
    mkdir -p docs/evidence/claims
    cargo run --release -- cap --into docs/evidence/claims/cap.md
    cargo run --release -- flp --into docs/evidence/claims/flp.md
    cargo run --release -- agreement --into docs/evidence/claims/agreement.md
    cargo run --release -- window --into docs/evidence/claims/window.md
    cargo run --release -- nines --into docs/evidence/claims/nines.md
    cargo run --release -- tickets --into docs/evidence/claims/tickets.md
    cargo run --release -- cap --real {{ if etcd == "" { "" } else { "--etcd " + etcd } }} --into docs/evidence/claims/cap-real.md
    cargo run --release -- agreement --real --into docs/evidence/claims/levels-real.md
    cargo run --release -- window --real --into docs/evidence/claims/window-real.md

# The Debian package, with the fastest build of the binary, in target/ (packages/README.md).
deb:
    cargo build --locked --profile dist --package synod-cli
    packages/debian/build target/dist/synod target

# The static Linux binary, the Debian package, the chart and their checksums, in target/release-VERSION (packages/README.md).
release:
    packages/release

# Packages the library and the checker into target/package, and builds each from its package. Publishes nothing.
package *flags:
    cargo package --locked -p synod -p synod-check -p synod-core -p synod-net -p synod-node -p synod-protocols -p synod-replica -p synod-sim -p synod-tls -p synod-wal {{flags}}

# The tour and the playground as static files that work offline (docs/reference/playground.md).
site directory="target/site":
    cargo build --release
    lab/play/site target/release/synod {{quote(directory)}}

# Builds the site, plays every lesson in Chromium, and compares the trace hashes with the native program's.
site-test:
    cargo test --workspace --test cli play::the_static -- --ignored --nocapture
