//! Utilities shared by all recipes: errors, codecs, retries, randomness and sequence numbers.

pub mod codec;
pub(crate) mod error;
pub(crate) mod fnv;
pub(crate) mod metrics;
pub(crate) mod number;
pub(crate) mod paths;
pub(crate) mod pipeline;
pub(crate) mod random;
pub(crate) mod request_channel;
pub(crate) mod request_size;
pub(crate) mod retry;
pub(crate) mod server_clock;
pub(crate) mod shutdown;
pub(crate) mod weak_value_map;
