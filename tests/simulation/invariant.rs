//! Invariant checkers, one file for each guarantee in docs/reference/guarantees.md.

pub(crate) mod acknowledged;
pub(crate) mod at_most_once;
pub(crate) mod converged;
pub(crate) mod instances;
pub(crate) mod linearizable;
pub(crate) mod no_missed_change;
pub(crate) mod own_writes;
pub(crate) mod phantom;
pub(crate) mod reads;
pub(crate) mod replicas;
pub(crate) mod rollouts;
pub(crate) mod timestamps;
