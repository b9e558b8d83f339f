//! Label rules, and the gates of staged rollouts. `tests/interop/rollouts.rs` repeats the main cases
//! with real SDKs and the default timing.

mod apps;
mod labels;
mod load;
mod rollback;
