//! Rollouts: their states, the HTTP API and the CLI. `gates.rs` and `policy.rs` cover gates and
//! approvals.

mod api;
mod cli;
mod cohort;
mod failover;
mod fixture;
mod limits;
mod restore;
