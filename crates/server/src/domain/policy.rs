//! Namespace policies: approvals, required rollout strategies and freezes. A namespace opts in with
//! the config `QUORATE/policy.json`.
//!
//! - [`document`], [`parser`], [`fields`], [`freeze`]: the policy and its JSON form.
//! - [`strategy`]: the steps and gates that a policy requires and a rollout follows.
//! - [`stored`]: a namespace's current policy, and its requirements for a set of keys.
//! - [`applicable`]: the part of a policy that concerns one caller.
//! - [`enforce`]: the check that every config write passes.
//! - [`freeze_end`]: the check of a new version of a policy.
//! - [`freeze_scope`]: the configs that a freeze blocks.
//! - [`ended_periods`]: the periods of weekly freezes that were ended early.
//! - [`emergency`]: the audited bypass.
//! - [`dubbo_exemption`]: the writes of Dubbo that a policy can allow.

pub(crate) mod applicable;
pub(crate) mod document;
pub(crate) mod dubbo_exemption;
pub(crate) mod emergency;
pub mod ended_periods;
pub(crate) mod enforce;
pub mod fields;
pub(crate) mod freeze;
pub(crate) mod freeze_end;
pub(crate) mod freeze_scope;
pub mod parser;
pub(crate) mod stored;
pub mod strategy;
