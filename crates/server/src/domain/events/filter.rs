//! Selects the events, and the parts of an event, that one consumer receives.

use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;
use serde::{Deserialize, Serialize};

use super::event::{CONFIG_CHANGED, GAP, SERVICE_DOWN, SERVICE_RECOVERED};
use crate::auth::{Action, Caller};
use crate::codec::excerpt::excerpt;
use crate::codec::glob;

/// Maximum length of a pattern in bytes.
pub(crate) const MAX_PATTERN_BYTES: usize = 512;
/// Maximum number of type patterns in a filter.
const MAX_TYPES: usize = 32;

const EVENT_TYPES: [&str; 22] = [
    CONFIG_CHANGED,
    GAP,
    "policy.emergency",
    "policy.frozen",
    "policy.unfrozen",
    "rollout.approved",
    "rollout.cancelled",
    "rollout.completed",
    "rollout.conflicted",
    "rollout.expired",
    "rollout.paused",
    "rollout.pending",
    "rollout.recovered",
    "rollout.rejected",
    "rollout.reverted",
    "rollout.rolled_back",
    "rollout.running",
    "rollout.stalled",
    "rollout.step",
    "rollout.unrecovered",
    SERVICE_DOWN,
    SERVICE_RECOVERED,
];

/// The reason a filter is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FilterError {
    #[error(
        "invalid {0}: expected 1 to {MAX_PATTERN_BYTES} bytes without spaces or control characters, \
         in which * matches any characters"
    )]
    Pattern(&'static str),
    #[error("invalid types: {value:?} matches no event type; the types are {types}", types = EVENT_TYPES.join(", "), value = excerpt(.0))]
    UnknownType(String),
    #[error("invalid types: the limit is {MAX_TYPES} patterns")]
    TooManyTypes,
}

/// Patterns for the type and the keys of events. `*` matches any characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FeedFilter {
    /// Patterns for event types, such as rollout.*. An empty list matches all.
    pub types: Vec<String>,
    /// Pattern for the namespace, in which * matches any characters.
    pub namespace: String,
    /// Pattern for the group, in which * matches any characters.
    pub group: String,
    /// Pattern for the data ID, in which * matches any characters.
    pub data_id: String,
}

impl Default for FeedFilter {
    fn default() -> Self {
        let any = || "*".to_owned();
        Self { types: Vec::new(), namespace: any(), group: any(), data_id: any() }
    }
}

/// Checks the pattern of the named field.
///
/// # Errors
/// [`FilterError::Pattern`].
pub(crate) fn check_pattern(field: &'static str, pattern: &str) -> Result<(), FilterError> {
    let is_valid = (1..=MAX_PATTERN_BYTES).contains(&pattern.len())
        && !pattern.contains(|it: char| it.is_control() || it.is_whitespace());
    if is_valid { Ok(()) } else { Err(FilterError::Pattern(field)) }
}

impl FeedFilter {
    /// Creates a filter. A missing pattern matches everything.
    ///
    /// # Errors
    /// A pattern is malformed, or a type pattern can never match.
    pub(crate) fn new(
        types: Vec<String>,
        [namespace, group, data_id]: [Option<String>; 3],
    ) -> Result<Self, FilterError> {
        if types.len() > MAX_TYPES {
            return Err(FilterError::TooManyTypes);
        }
        for pattern in &types {
            check_pattern("types", pattern)?;
            if !EVENT_TYPES.iter().any(|kind| glob::matches(pattern, kind)) {
                return Err(FilterError::UnknownType(pattern.clone()));
            }
        }
        let checked = |field, pattern: Option<String>| {
            let pattern = pattern.unwrap_or_else(|| "*".to_owned());
            check_pattern(field, &pattern).map(|()| pattern)
        };
        Ok(Self {
            types,
            namespace: checked("namespace", namespace)?,
            group: checked("group", group)?,
            data_id: checked("dataId", data_id)?,
        })
    }
}

/// A consumer of the feed: its filter and its permissions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FeedConsumer<'a> {
    pub(crate) filter: &'a FeedFilter,
    /// The pattern of the namespaces that the consumer is limited to, whatever its filter.
    pub(crate) namespaces: &'a str,
    pub(crate) caller: &'a Caller,
}

impl FeedConsumer<'_> {
    pub(super) fn wants_type(&self, kind: &str) -> bool {
        let types = &self.filter.types;
        types.is_empty() || types.iter().any(|pattern| glob::matches(pattern, kind))
    }

    fn wants_namespace(&self, namespace: &str) -> bool {
        glob::matches(&self.filter.namespace, namespace)
            && glob::matches(self.namespaces, namespace)
    }

    /// Returns whether the consumer can receive any event of a namespace.
    pub(super) fn follows(&self, namespace: &str) -> bool {
        self.wants_namespace(namespace) && self.caller.can_access_namespace(namespace)
    }

    /// Returns whether the consumer receives an event that is about a whole namespace.
    pub(super) fn receives_namespace(&self, namespace: &str) -> bool {
        self.wants_namespace(namespace) && self.caller.can_in_namespace(namespace, Action::Read)
    }

    pub(super) fn receives_key(&self, key: &GroupKey) -> bool {
        self.wants_name(key.parts()) && self.caller.can_list(key)
    }

    pub(super) fn receives_service(&self, key: &ServiceKey) -> bool {
        self.wants_name([key.namespace(), key.group(), key.name()])
            && self.caller.can(key, Action::Read)
    }

    /// The data ID pattern also applies to the name of a service.
    fn wants_name(&self, [namespace, group, name]: [&str; 3]) -> bool {
        self.wants_namespace(namespace)
            && glob::matches(&self.filter.group, group)
            && glob::matches(&self.filter.data_id, name)
    }

    /// Returns whether the consumer may read a key, regardless of its filter.
    pub(super) fn may_read(&self, key: &GroupKey) -> bool {
        glob::matches(self.namespaces, key.namespace()) && self.caller.can(key, Action::Read)
    }
}
