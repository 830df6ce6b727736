//! The libFuzzer entry point for `targets::quorum`.
#![no_main]

#[allow(dead_code, reason = "each binary uses one target")]
#[path = "../targets.rs"]
mod targets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| targets::quorum(bytes));
