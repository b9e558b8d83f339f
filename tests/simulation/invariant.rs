//! Invariant checkers, one file for each guarantee in docs/guarantees.md.

pub(crate) mod acknowledged;
pub(crate) mod converged;
pub(crate) mod dates;
pub(crate) mod held;
pub(crate) mod instances;
pub(crate) mod linearizable;
pub(crate) mod once;
pub(crate) mod own_writes;
pub(crate) mod phantom;
pub(crate) mod replicas;
