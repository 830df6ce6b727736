//! Random groups and weights, for simulations of hierarchical quorums.

use menagerie_core::wire::ensemble::{EnsembleConfig, QuorumHierarchy};
use menagerie_core::zab::QuorumVerifier;

/// Draws up to three groups for the voters of `ensemble`, and weights from 0 to 3 that are not all 0. Returns `None`,
/// which means a simple majority, in a third of the calls.
pub(super) fn draw_hierarchy(rng: &mut fastrand::Rng, ensemble: &EnsembleConfig) -> Option<QuorumHierarchy> {
    let (mut hierarchy, groups) = (QuorumHierarchy::default(), rng.i64(1..=3));
    for &id in QuorumVerifier::of(ensemble).voters() {
        hierarchy.groups.entry(rng.i64(1..=groups)).or_default().push(id);
        hierarchy.weights.insert(id, [0, 1, 1, 1, 2, 3][rng.usize(..6)]);
    }
    (rng.u8(..3) > 0 && hierarchy.weights.values().any(|weight| *weight > 0)).then_some(hierarchy)
}
