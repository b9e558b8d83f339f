//! Tests of namespace policies: enforcement on every write path, approvals, freezes and the
//! emergency bypass.

mod advice;
mod applicable;
mod applied_records;
mod approvals;
mod caller;
pub(crate) mod dubbo;
mod freeze_end;
mod freezes;
mod gitops;
mod invalid_policies;
mod lagging_follower;
mod masked_addresses;
pub(crate) mod one_path;
mod outlook;
mod plan;
mod proposals;
mod rejected_before;
mod requests;
mod responses;
mod reused_names;
mod strict_validation;
mod unprotected_groups;
mod weekly_freeze;
mod withdrawn_access;
