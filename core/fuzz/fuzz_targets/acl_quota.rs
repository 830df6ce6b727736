//! The libFuzzer entry point for `targets::acl_quota`.
#![no_main]

#[allow(dead_code, reason = "each binary uses one target")]
#[path = "../targets.rs"]
mod targets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| targets::acl_quota(bytes));
