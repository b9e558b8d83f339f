//! Replicas at the same revision have the same state hash, including after a restart.

use std::collections::BTreeMap;

use quorate_core::store::Fingerprint;

#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// The first fingerprint (revision and state hash) seen at each revision, and the node that had
    /// it.
    fingerprints: BTreeMap<u64, (Fingerprint, usize)>,
    pub(crate) compared: u64,
}

impl Replicas {
    /// Records a node's fingerprint. Returns a violation if it differs from an earlier one at that
    /// revision.
    pub(crate) fn observe(&mut self, node: usize, fingerprint: Fingerprint) -> Option<String> {
        let (first, at) =
            *self.fingerprints.entry(fingerprint.revision.0).or_insert((fingerprint, node));
        self.compared += u64::from(at != node);
        (first != fingerprint).then(|| {
            let (one, other) = (hex(&first.hash), hex(&fingerprint.hash));
            format!(
                "replicas differ at revision {}: n{at} {one}, n{node} {other}",
                fingerprint.revision
            )
        })
    }
}

fn hex(hash: &[u8]) -> String {
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}
