//! The integration tests of the recipes, built as one binary. The shared helper modules are declared first.

#[path = "../../core/tests/log_capture.rs"]
mod log_capture;
#[path = "../../core/tests/subscriber.rs"]
mod subscriber;
mod support;

mod ambient;
mod barrier;
mod blocking;
mod cache;
mod cancellation;
mod counter;
mod directories;
mod discovery;
mod election;
mod election_jitter;
mod error_messages;
mod group;
mod guards;
mod handover;
mod latch;
mod lock;
mod lock_faults;
mod lock_options;
mod mass_cancellation;
mod master_worker;
mod migration;
mod observability;
mod outage_warnings;
mod overflow;
mod partition;
mod partition_churn;
mod persistent_node;
mod queue;
mod queue_faults;
mod rate_limit;
mod request_counts;
mod runtimes;
mod rw_lock;
mod schema;
mod scoped_guards;
mod semaphore;
mod sequence;
mod session_expiry;
mod shared;
mod shutdown;
mod streams;
mod task_client;
mod testing;
mod topic;
mod two_phase;
mod txn;
