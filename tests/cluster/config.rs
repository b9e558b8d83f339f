//! Tests of configuration history, restores, listeners and long polls.

mod by_key;
mod compare_and_set;
mod export;
mod gitops;
mod gray_delivery;
mod gray_quota;
mod history;
mod history_limits;
mod import_plan;
mod kinds;
mod listener_reconnect;
mod listeners;
pub(crate) mod long_poll;
mod pitfalls;
mod restore;
mod scoped_queries;
