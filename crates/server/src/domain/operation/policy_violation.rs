//! The reasons a policy blocks a change. Each message ends with the next step.

use std::fmt;

use quorate_core::key::GroupKey;

use crate::codec::date::iso8601;
use crate::codec::shell;

/// The reason a namespace's policy blocks a change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PolicyViolation {
    #[error(
        "config {} is frozen until {}{}; try again then, or have an administrator make the change \
         with --emergency REASON",
        ConfigPath(key),
        iso8601(freeze.until_ms),
        if freeze.reason.is_empty() { String::new() } else { format!(" ({})", freeze.reason) }
    )]
    Frozen { key: GroupKey, freeze: ActiveFreeze },
    #[error(
        "changes to config {} need {approvals} approval{} under the namespace's policy; {}",
        ConfigPath(key),
        if *approvals == 1 { "" } else { "s" },
        write.next_step()
    )]
    ApprovalRequired { key: GroupKey, approvals: u32, write: DirectWrite },
    #[error(
        "changes to config {} need a rollout under the namespace's policy, with the strategy \
         {strategy:?} for updates; {}",
        ConfigPath(key),
        write.next_step()
    )]
    RolloutRequired { key: GroupKey, strategy: String, write: DirectWrite },
    #[error(
        "changes in namespace {namespace:?} are blocked because its policy is invalid ({cause}); \
         have an administrator correct or delete the config {namespace}/QUORATE/policy.json"
    )]
    InvalidStoredPolicy { namespace: String, cause: InvalidPolicy },
    #[error(
        "the policy requires the strategy {first:?} for one of these configs and {second:?} for \
         another; use a separate rollout for each strategy"
    )]
    DifferentStrategies { first: String, second: String },
    #[error(
        "the policy of namespace {namespace:?} cannot have a gray release; publish it for all \
         clients"
    )]
    GrayPolicy { namespace: String },
    #[error(
        "namespace {namespace:?} has a policy, so it cannot be deleted; delete the config \
         {namespace}/QUORATE/policy.json first"
    )]
    NamespaceProtected { namespace: String },
    #[error(
        "a freeze would have no effect in namespace {namespace:?}, because no rule of its policy \
         has \"freeze\": true; add that to a rule first"
    )]
    NothingToFreeze { namespace: String },
    #[error(
        "this change to the policy of namespace {namespace:?} would end a freeze that lasts until \
         {}; keep the freeze and the rules that it covers in policy.json, or end it first with \
         `quorate namespace unfreeze {}`",
        iso8601(*until_ms),
        shell::quote(namespace)
    )]
    EndsFreeze { namespace: String, until_ms: u64 },
}

/// The reason a policy is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}{}{reason}", if field.is_empty() { "" } else { ": " })]
pub struct InvalidPolicy {
    /// The path of the field, such as `rules[0].approvals`. Empty for the whole document.
    pub(crate) field: String,
    pub(crate) reason: String,
    /// The position of a JSON syntax error.
    pub(crate) position: Option<TextPosition>,
}

/// A line and a column, both starting at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TextPosition {
    pub(crate) line: usize,
    pub(crate) column: usize,
}

impl InvalidPolicy {
    pub(crate) fn new(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { field: field.into(), reason: reason.into(), position: None }
    }
}

/// A freeze that is in effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveFreeze {
    pub(crate) reason: String,
    /// The first time that no freeze covers, in Unix milliseconds.
    pub(crate) until_ms: u64,
}

/// The kind of write that a policy checks. It determines the next step in the error message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectWrite {
    /// A publish or a deletion.
    Config,
    StartGray,
    StopGray,
}

impl DirectWrite {
    const fn next_step(self) -> &'static str {
        match self {
            Self::Config => {
                "request the change in the console, or with the CLI's flag --request-approval"
            }
            Self::StartGray => {
                "instead of a gray release, publish with the CLI's flag --rollout for steps, or \
                 with --request-approval"
            }
            Self::StopGray => {
                "have an administrator stop the gray release with `quorate config gray stop \
                 --emergency REASON`"
            }
        }
    }
}

/// Displays a key as the CLI names it: `NAMESPACE/GROUP/DATA-ID`.
pub(crate) struct ConfigPath<'a>(pub(crate) &'a GroupKey);

impl fmt::Display for ConfigPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [namespace, group, data_id] = self.0.parts();
        write!(f, "{namespace}/{group}/{data_id}")
    }
}
