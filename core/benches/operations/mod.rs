//! The benchmarked operations. Trees have 10,000 znodes, except in `SCALING`, which varies the size.
//! The operations use no clock, socket or real disk, so every run does the same work.
#![allow(clippy::unwrap_used, reason = "a benchmark must panic if its operation fails")]

mod codec;
mod member;
mod state;
mod storage;

/// An operation that the harness calls repeatedly.
pub(crate) type BenchFn = Box<dyn FnMut()>;

/// A named benchmark.
pub(crate) struct Microbenchmark {
    pub(crate) name: &'static str,
    /// Builds the operation and its input. This setup is not measured.
    pub(crate) prepare: fn() -> BenchFn,
    /// The number of runs when counting instructions. High enough to amortize occasional costs such as buffer growth.
    #[allow(dead_code, reason = "criterion chooses its own iteration count")]
    pub(crate) iterations: u32,
}

/// A benchmark that runs at several state sizes. The operation's cost should not depend on the size.
#[allow(dead_code, reason = "used only by the criterion benchmark")]
pub(crate) struct StateSizeScalingBenchmark {
    pub(crate) name: &'static str,
    pub(crate) sizes: &'static [usize],
    pub(crate) prepare: fn(usize) -> BenchFn,
}

#[allow(dead_code, reason = "used only by the criterion benchmark")]
pub(crate) const SCALING: [StateSizeScalingBenchmark; 4] = [
    StateSizeScalingBenchmark {
        name: "a read, by znodes",
        sizes: &[10_000, 100_000, 1_000_000, 10_000_000],
        prepare: state::read,
    },
    StateSizeScalingBenchmark {
        name: "a setData from request to reply, by znodes",
        sizes: &[10_000, 100_000, 1_000_000, 10_000_000],
        prepare: member::standalone_set_data,
    },
    StateSizeScalingBenchmark {
        name: "a session touch, by sessions",
        sizes: &[100, 1000, 10_000, 100_000],
        prepare: state::touch,
    },
    StateSizeScalingBenchmark {
        name: "a watch set and triggered, by watches",
        sizes: &[1, 1000, 100_000, 1_000_000],
        prepare: state::trigger,
    },
];

pub(crate) const ALL: [Microbenchmark; 10] = [
    Microbenchmark { name: "codec/decode a setData request", prepare: codec::decode_request, iterations: 1000 },
    Microbenchmark { name: "codec/encode a getData reply", prepare: codec::encode_reply, iterations: 1000 },
    Microbenchmark { name: "tree/read", prepare: || state::read(state::ZNODES), iterations: 1000 },
    Microbenchmark { name: "tree/apply a setData", prepare: state::apply, iterations: 1000 },
    Microbenchmark { name: "watch/set and trigger", prepare: || state::trigger(state::ZNODES), iterations: 1000 },
    Microbenchmark { name: "log/append 100 and sync", prepare: storage::append, iterations: 20 },
    Microbenchmark { name: "snapshot/write 10000 znodes", prepare: storage::write_snapshot, iterations: 3 },
    Microbenchmark { name: "snapshot/load 10000 znodes", prepare: storage::load_snapshot, iterations: 3 },
    Microbenchmark {
        name: "member/a setData from request to reply",
        prepare: || member::standalone_set_data(state::ZNODES),
        iterations: 1000,
    },
    Microbenchmark { name: "zab/a proposal through three members", prepare: member::commit_proposal, iterations: 200 },
];
