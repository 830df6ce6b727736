# What people type; each line is one command, and `.ci/verify` is the gate that continuous integration runs too.

# The read-only gate: format, lints, feature sets, documentation, tests, README's commands.
verify:
    .ci/verify

# The one that changes files.
fix:
    cargo clippy --workspace --all-targets --all-features --fix --allow-dirty --allow-staged
    cargo fmt --all

# README's test command.
test:
    cargo test --workspace

# Tests of one package, or by name, each in its own process: `just t -p menagerie-core storage`.
t *arguments:
    cargo nextest run {{arguments}}

# Processes with Curator and processes with our recipes contend, and are killed: so many handovers of each recipe.
curator handovers="1000":
    MENAGERIE_HANDOVERS={{handovers}} cargo test -p menagerie-integration --test it curator_recipes:: -- --nocapture --ignored

# The recipes' scenarios of lost replies, expiries and cuts, so many times in a row.
scenarios rounds="50":
    for round in $(seq {{rounds}}); do cargo test --quiet -p menagerie-recipes --tests scenario_ || exit 1; done

# All tests of the recipes on the reference server and on embedded ensembles; the gate runs the scenarios among them.
recipes-elsewhere:
    cargo test -p menagerie-integration --test it recipes_elsewhere:: -- --ignored

# The image, the Compose file, the Debian package, the Kubernetes manifests; `just packaging containers` for the ensembles in Docker alone.
packaging *parts:
    core/packaging/test {{parts}}

# Twenty rounds of kill -9 under write load.
kill9 rounds="20":
    MENAGERIE_ROUNDS={{rounds}} cargo test -p menagerie-integration --test it kill9:: -- --nocapture

# Ten minutes of hostile frames beside healthy clients; `just hostile --handshakes` for those of TLS.
hostile *arguments:
    cargo run -p menagerie-integration --bin hostile -- {{arguments}}

# Kazoo's own tests on three members of ours (needs Python and PyPI); `just kazoo --reference` runs them on Apache ZooKeeper.
kazoo *arguments:
    integration/kazoo/run {{arguments}}

# An application on three members whose leader is killed: patroni, spark, flink, hadoop, celery, clickhouse or tooz (needs Python and PyPI).
works-with name:
    integration/works-with/{{name}}

# Logins by Kerberos, with a KDC that the tests start (needs what CONTRIBUTING.md lists); MENAGERIE names a binary that has the feature.
kerberos:
    MENAGERIE_REQUIRE=kerberos MENAGERIE_WITH_KERBEROS=${MENAGERIE:-$(integration/kerberos/build)} cargo test --workspace --test it kerberos::

# Clients of others with TLS and SASL: Kazoo's own tests, that of the crate zookeeper-client, and Java's of 3.8.0 and 3.9.5 (needs PyPI).
secure-clients:
    integration/kazoo/run -k 'SSL or SASL'
    integration/zookeeper-client/run
    MENAGERIE_REQUIRE=apache MENAGERIE_ZOOKEEPER_39=${MENAGERIE_ZOOKEEPER_39:-$(integration/fetch-zookeeper-3.9)} cargo test --workspace --test it tls_java::

# Three plain members of the reference become encrypted ones of ours, under writers and holders of locks.
secure-migration:
    MENAGERIE_REQUIRE=apache cargo test --workspace --test it plain_members_become_encrypted -- --nocapture

# A table of certificates, judged here and by the reference.
certificates:
    MENAGERIE_REQUIRE=apache cargo test --workspace --test it tls_certificates:: -- --nocapture

# What TLS costs, beside the reference; `just tls-cost --binary FILE` measures a release build that is there.
tls-cost *arguments:
    cargo run -p menagerie-integration --bin tls_cost -- {{arguments}}

# Refused handshakes and logins name the setting to change, on both ends.
refusals:
    cargo test --workspace --test it -- names_the_setting_on_both_ends who_cannot_prove_that_he_is_a_member

# Simulated ensembles: `just simulate --minutes 5`, or one seed again with `--seed N --trace`.
simulate *arguments:
    cargo run -p menagerie-integration --bin simulate -- {{arguments}}

# The instructions of the hot operations against the counts that are kept (needs valgrind); `just instructions --write` keeps new ones.
instructions *arguments:
    cargo bench -p menagerie-core --features replica --bench instructions -- {{arguments}}

# How long the same operations take, by criterion; `just times tree` runs some of them, and `just times growth` what they cost beside millions of
# znodes, sessions and watches (3 GB).
times *arguments:
    cargo bench -p menagerie-core --features replica --bench times -- {{arguments}}

# The table of the book's page "Performance": two builds of the program and the reference in turn, five rounds, for half an hour.
speed old new:
    integration/speed/run {{old}} {{new}}

# Ours and the reference server side by side: throughput per CPU-second, memory; `just side-by-side --members 3` for ensembles.
side-by-side *arguments:
    cargo run --release -p menagerie-integration --bin side_by_side -- {{arguments}}

# A lock goes through two hundred hands: ours, crate zookeeper-client and Curator beside each other; `just handover 30` for 30 rounds.
handover *arguments:
    cargo run --release -p menagerie-integration --bin handover -- {{arguments}}

# Locks taken and given back a second by sessions with and without a thread of their own, for so many seconds.
thread-cost seconds="40":
    cargo run --release -p menagerie-integration --bin handover -- thread {{seconds}}

# Items taken a second from short and long queues: ours, Curator's and Kazoo's in one run; `just queue-rate 2000 0 100000` for other numbers.
queue-rate *arguments:
    cargo run --release -p menagerie-integration --bin queue_rate -- {{arguments}}

# kill -9 of the leader under load, ours and the reference in turn: the pause of writes.
failover *arguments:
    cargo run --release -p menagerie-integration --bin failover -- {{arguments}}

# A service's worst days, ours or with --reference Apache's: `just worst-days sessions --kill-leader`; alone it lists them.
worst-days *arguments:
    cargo run --release -p menagerie-integration --bin worst_days -- {{arguments}}

# Members killed, paused and cut off while thirty clients write down what they see (needs the right to make network namespaces).
chaos *arguments:
    cargo run -p menagerie-integration --bin chaos -- {{arguments}}

# Minutes of random cancellation, kills and pauses over all recipes: `just storm --minutes 2`, on Apache ZooKeeper with --reference.
storm *arguments:
    cargo run -p menagerie-integration --bin storm -- {{arguments}}

# Steady load and a fault every 20 seconds, with a report in target/soak: `just soak --minutes 30` (all six faults need root and libfaketime).
soak *arguments:
    cargo run -p menagerie-integration --bin soak -- {{arguments}}

# The master-worker cluster, as README shows it.
demo:
    cargo run -p menagerie-examples --bin master_worker

# The console's tests, with pictures of each view at desktop and phone width, light and dark (needs chromium).
screenshots folder="target/screenshots":
    MENAGERIE_REQUIRE=chromium MENAGERIE_SCREENSHOTS="{{absolute_path(folder)}}" cargo test -p menagerie-core --features admin --test it console::

# Both editions of the book, as HTML in target/book (needs mdbook 0.5).
book:
    book/build

# Every page of the book in Chromium, at desktop and phone width (needs chromium, Python and PyPI); `just book-check zh/` for some pages.
book-check *part: book
    book/check/run {{part}}

# Whether programs written for a commit still compile against the crates as they are now (needs cargo-semver-checks): `just semver HEAD~10`.
semver since:
    cargo semver-checks --baseline-rev {{since}} -p menagerie-core -p menagerie-recipes

# Licences, bans and sources of all dependencies (needs cargo-deny).
deny:
    cargo deny --all-features check bans licenses sources

# One fuzz target for so many seconds (needs cargo-fuzz and a C++ compiler): `just fuzz frames 120`. What it finds goes into core/fuzz/corpus.
fuzz target seconds="60":
    cd core/fuzz && RUSTC_BOOTSTRAP=1 cargo fuzz run --fuzz-dir . --sanitizer none {{target}} -- -max_total_time={{seconds}} -max_len=65536

# The same decoders without a fuzzer: so many changes of each kept input, from a fixed seed.
fuzz-replay rounds="2000":
    MENAGERIE_FUZZ_ROUNDS={{rounds}} cargo test -p menagerie-core --all-features --test it fuzz_corpus::

# What a scrape of /metrics every second costs a leader with 10,000 sessions.
scrape-cost:
    cargo build --release -p menagerie-core --features server,cli,tls,admin --bin menagerie
    ulimit -n 20000 && MENAGERIE_BINARY="$PWD/target/release/menagerie" cargo test -p menagerie-integration --test it a_scrape_every_second -- --ignored --nocapture
