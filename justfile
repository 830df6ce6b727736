# Development commands. `just --list` shows them by group. Needs just 1.27 or later.

set positional-arguments

# Cargo.toml turns incremental compilation off for tests, which favours a first build. These commands run repeatedly.
incremental := "CARGO_INCREMENTAL=" + env("CARGO_INCREMENTAL", "1")

system_tests := incremental + " cargo test --workspace --features menagerie-integration/system --test system --"
harness := "cargo run -p menagerie-integration --features system --bin harness --"
release_harness := "cargo run --release -p menagerie-integration --features system --bin harness --"

# Run every check that continuous integration runs; modifies no files
[group('check')]
verify:
    .ci/verify

# Check the format, and run clippy and the tests of some packages: `just check menagerie-core menagerie`
[group('check')]
check *packages="menagerie-recipes":
    #!/usr/bin/env bash
    set -euo pipefail
    read -ra selected <<<"$(printf -- '-p %s ' {{packages}})"
    # The lints use the CPU time that the tests leave, and their output appears last. They need their own target
    # directory, because Cargo locks it. Unlike a background job, a pipeline ends completely on Ctrl-C.
    {
        nice cargo fmt --all --check
        nice cargo clippy --target-dir "${CARGO_TARGET_DIR:-target}/lint" "${selected[@]}" --all-targets -- -D warnings
    } 2>&1 | {
        trap cat EXIT
        {{incremental}} cargo test "${selected[@]}" </dev/null
    }

# Apply clippy's fixes and format the code (needs the Kerberos headers; see CONTRIBUTING.md)
[group('check')]
fix:
    cargo clippy --workspace --all-targets --all-features --fix --allow-dirty --allow-staged
    cargo fmt --all

# Check the workflows, the dependencies, and the build for macOS and Windows (see CONTRIBUTING.md for tools)
[group('check')]
policy *parts:
    .ci/policy "$@"

# Package the published crates and compile each from its archive; uploads nothing
[group('check')]
publish-dry-run *args:
    cargo publish --dry-run --locked --workspace "$@"

# Find breaking API changes since a commit (needs cargo-semver-checks)
[group('check')]
semver since:
    cargo semver-checks --baseline-rev {{since}} -p menagerie-core -p menagerie-recipes

# Run the fast tests
[group('test')]
test *filter:
    {{incremental}} cargo test --workspace -- "$@"

# Run the system tests: `just system`, `just system security::`, `just system kill9:: --nocapture`
[group('test')]
system *filter:
    {{system_tests}} "$@"

# Run each test in its own process (needs cargo-nextest): `just nextest -p menagerie-recipes lock::`
[group('test')]
nextest *args:
    cargo nextest run "$@"

# Repeat the recipes' failure scenarios to find flaky tests
[group('test')]
scenarios rounds="50":
    for round in $(seq {{rounds}}); do cargo test --quiet -p menagerie-recipes --tests scenario_ || exit 1; done

# Run the Kerberos tests (see CONTRIBUTING.md for packages); MENAGERIE may name a binary built with the feature
[group('test')]
kerberos:
    MENAGERIE_REQUIRE=kerberos MENAGERIE_WITH_KERBEROS=${MENAGERIE:-$(integration/kerberos/build)} {{system_tests}} kerberos::

# Test the image, the Compose file, the Debian package, the Kubernetes manifests and the operating chapters
[group('test')]
packaging *parts:
    core/packaging/test "$@"

# Test the web console and save a screenshot of each view (needs chromium)
[group('test')]
screenshots folder="target/screenshots":
    MENAGERIE_REQUIRE=chromium MENAGERIE_SCREENSHOTS="{{absolute_path(folder)}}" cargo test -p menagerie-core --features admin --test it -- --include-ignored console::

# Share each recipe between Curator and Menagerie processes, and kill some of them
[group('interop')]
curator handovers="1000":
    MENAGERIE_HANDOVERS={{handovers}} {{system_tests}} curator_recipes:: --nocapture --ignored

# Run all recipe tests on ZooKeeper and on embedded ensembles
[group('interop')]
recipe-suite:
    {{system_tests}} recipe_suite:: --ignored

# Run Kazoo's test suite on Menagerie, or on ZooKeeper with --zookeeper (needs Python and PyPI)
[group('interop')]
kazoo *args:
    integration/kazoo/run "$@"

# Test TLS and SASL with Kazoo, the zookeeper-client crate and the Java clients 3.8.0 and 3.9.5 (needs PyPI)
[group('interop')]
secure-clients:
    integration/kazoo/run -k 'SSL or SASL'
    integration/zookeeper-client/run
    MENAGERIE_REQUIRE=apache MENAGERIE_ZOOKEEPER_39=${MENAGERIE_ZOOKEEPER_39:-$(integration/fetch-zookeeper-3.9)} {{system_tests}} tls_java::

# Kill the leader under an application: patroni, spark, flink, hadoop, celery, clickhouse or tooz (needs PyPI)
[group('interop')]
works-with name:
    integration/works-with/{{name}}

# Simulate ensembles: `just simulate --minutes 5`; replay a seed with `--seed N --trace`
[group('faults')]
simulate *args:
    cargo run -p menagerie-integration --bin simulate -- "$@"

# Kill a server repeatedly under write load, and check that no acknowledged write is lost
[group('faults')]
kill9 rounds="20":
    MENAGERIE_ROUNDS={{rounds}} {{system_tests}} kill9:: --nocapture

# Kill, pause and partition members, and check the clients' histories (needs network namespaces)
[group('faults')]
chaos *args:
    {{harness}} chaos "$@"

# Run all recipes under cancellation, kills and pauses: `just storm --minutes 2`; on ZooKeeper with --zookeeper
[group('faults')]
storm *args:
    cargo run -p menagerie-integration --features system --bin storm -- "$@"

# Run 100,000 tasks under kills and pauses; on ZooKeeper: `just task-chaos --zookeeper --tasks 10000`
[group('faults')]
task-chaos *args:
    {{release_harness}} task-chaos "$@"

# Increment a file under `menagerie-run lock` for two minutes of kills, pauses and partitions (needs network namespaces)
[group('faults')]
run-chaos *args:
    {{harness}} run-chaos "$@"

# Inject a fault every 20 seconds under load; reports to target/soak (some faults need root and libfaketime)
[group('faults')]
soak *args:
    {{harness}} soak "$@"

# Plant a cause of slowness in three members, to look at it in `menagerie top`: `just incident watch-storm`
[group('faults')]
incident *args:
    {{harness}} incident "$@"

# Let members rejoin by snapshot under writes, and fail on any digest alarm: `just rejoin --minutes 30`
[group('faults')]
rejoin *args:
    {{harness}} rejoin "$@"

# Run an overload or stall scenario: `just stress sessions --kill-leader`; lists the scenarios without arguments
[group('faults')]
stress *args:
    {{release_harness}} stress "$@"

# Send malformed frames while healthy clients work; malformed TLS handshakes with --handshakes
[group('faults')]
hostile *args:
    {{harness}} hostile "$@"

# Fuzz one decoder; new inputs go to core/fuzz/corpus (needs cargo-fuzz and a C++ compiler)
[group('faults')]
fuzz target seconds="60":
    cd core/fuzz && RUSTC_BOOTSTRAP=1 cargo fuzz run --fuzz-dir . --sanitizer none {{target}} -- -max_total_time={{seconds}} -max_len=65536

# Replay seeded mutations of the fuzz corpus, without a fuzzer
[group('faults')]
fuzz-replay rounds="2000":
    MENAGERIE_FUZZ_ROUNDS={{rounds}} cargo test -p menagerie --test it fuzz_corpus::

# Compare instruction counts with the recorded ones, or update them with --write (needs valgrind)
[group('bench')]
instructions *args:
    cargo bench -p menagerie-benches --bench instructions -- "$@"

# Run the criterion microbenchmarks: `just times tree`; `just times growth` needs 3 GB of memory
[group('bench')]
times *args:
    cargo bench -p menagerie-benches --features criterion --bench times -- "$@"

# Compare two builds and ZooKeeper for the book's "Performance" page; takes half an hour
[group('bench')]
speed old new:
    integration/speed/run "$@"

# Compare a build with a bare responder, and with an older build on three members and on a slow disk
[group('bench')]
limit old new:
    integration/speed/limit "$@"

# Compare throughput and memory with ZooKeeper's; for ensembles, add `--members 3`
[group('bench')]
side-by-side *args:
    {{release_harness}} side-by-side "$@"

# Measure how long writes stall after the leader is killed, on Menagerie and on ZooKeeper, or moved (--graceful)
[group('bench')]
failover *args:
    {{release_harness}} failover "$@"

# Measure a polite client beside greedy ones; one scenario: `just fairness greedy --load multis`
[group('bench')]
fairness *args:
    {{release_harness}} fairness "$@"

# Compare lock handover times with those of Curator and the zookeeper-client crate
[group('bench')]
handover *args:
    {{release_harness}} handover "$@"

# Compare an uncontended `menagerie-run lock` with `etcdctl lock` (needs etcd and etcdctl)
[group('bench')]
run-latency rounds="200":
    cargo build --release -p menagerie -p menagerie-run
    integration/speed/run-latency "${CARGO_TARGET_DIR:-target}/release" {{rounds}}

# Compare queue throughput with Curator's and Kazoo's: `just queue-rate --takes 2000 --backlogs 0,100000`
[group('bench')]
queue-rate *args:
    {{release_harness}} queue-rate "$@"

# Compare master-worker's throughput with Celery's on Redis (needs redis-server, Python and PyPI)
[group('bench')]
task-rate *args:
    {{release_harness}} task-rate "$@"

# Measure lock throughput with and without a dedicated session thread
[group('bench')]
thread-cost seconds="40":
    {{release_harness}} thread-cost --seconds {{seconds}}

# Compare the cost of TLS with ZooKeeper's; `--binary FILE` uses an existing release build
[group('bench')]
tls-cost *args:
    {{harness}} tls-cost "$@"

# Measure the cost of scraping /metrics every second on a leader with 10,000 sessions
[group('bench')]
scrape-cost:
    cargo build --release -p menagerie
    ulimit -n 20000 && MENAGERIE_BINARY="$PWD/target/release/menagerie" {{system_tests}} a_scrape_every_second --ignored --nocapture

# Run the master-worker example from the README
[group('docs')]
demo:
    cargo run -p menagerie-examples --bin master_worker

# Build both editions of the book into target/book (needs mdbook 0.5)
[group('docs')]
book:
    book/build

# Check the book's pages in Chromium, or some of them: `just book-check zh/` (needs chromium, Python and PyPI)
[group('docs')]
book-check *part: book
    book/check/run "$@"
