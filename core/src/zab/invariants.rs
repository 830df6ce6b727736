//! Invariants checked after every input. Enabled with debug assertions, which includes every simulation run.

use super::core::ZabPeerCore;

pub(super) fn check(core: &ZabPeerCore) {
    let (epochs, log) = (core.epochs, &core.log);
    debug_assert!(epochs.current() <= epochs.accepted(), "currentEpoch exceeds acceptedEpoch: {epochs:?}");
    debug_assert!(log.delivered() <= log.last(), "delivered zxid is past the end of the log");
    debug_assert!(log.committed() <= log.delivered(), "a committed transaction was not delivered");
    debug_assert!(log.base() <= log.last(), "window base is past the end of the log");
}
