//! The libFuzzer entry point for `targets::operator_action`.
#![no_main]

#[allow(dead_code, reason = "each binary uses one target")]
#[path = "../targets.rs"]
mod targets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| targets::operator_action(bytes));
