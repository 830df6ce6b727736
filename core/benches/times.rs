//! Times the operations with criterion: `just times`. Timings are unreliable on a busy machine; use the `instructions`
//! benchmark there. `just times growth` measures how the cost scales with the number of znodes, sessions and watches.

mod operations;
#[path = "../tests/zab/network.rs"]
mod zab_network;

use std::time::Duration;

use criterion::{BenchmarkId, Criterion};

fn main() {
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .sample_size(20)
        .configure_from_args();
    for benchmark in operations::ALL {
        // Criterion calls the closure once per sample, so build the operation lazily and only once.
        let mut operation = None;
        criterion.bench_function(benchmark.name, |bencher| {
            bencher.iter(operation.get_or_insert_with(benchmark.prepare));
        });
    }
    // The largest tree needs 3 GB, so the scaling benchmarks run only on request.
    if std::env::args().any(|argument| argument.starts_with("growth")) {
        measure_growth(&mut criterion);
    }
    criterion.final_summary();
}

fn measure_growth(criterion: &mut Criterion) {
    for benchmark in operations::SCALING {
        let mut group = criterion.benchmark_group(format!("growth/{}", benchmark.name));
        for size in benchmark.sizes {
            let mut operation = None;
            group.bench_function(BenchmarkId::from_parameter(size), |bencher| {
                bencher.iter(operation.get_or_insert_with(|| (benchmark.prepare)(*size)));
            });
        }
        group.finish();
    }
}
