//! Label rules, and the gates of staged rollouts. `tests/interop/rollouts.rs` repeats the main cases
//! with real SDKs and the default timing.

pub(crate) mod apps;
mod churn;
mod external;
mod labels;
mod load;
mod pods;
pub(crate) mod rollback;
