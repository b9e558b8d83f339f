//! Identifiers of services and of the clients that register instances.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Separates the namespace, group and name in a [`ServiceKey`]. None of them may contain it.
const SEPARATOR: char = '\u{2}';
/// The cluster of instances that are registered without one.
pub const DEFAULT_CLUSTER: &str = "DEFAULT";

/// The key of a service, in one shared string. Keys sort by namespace, group, then name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ServiceKey(Arc<str>);

/// The error for a namespace, group or service name that is blank or contains a control character.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the namespace, group and service name must not be blank or contain control characters")]
pub struct InvalidService;

fn is_valid_part(text: &str) -> bool {
    let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_plain || !text.trim().is_empty() && !text.chars().any(char::is_control)
}

impl ServiceKey {
    /// Validates a namespace, group and service name, and joins them into a key. The API layer
    /// applies stricter parameter checks.
    ///
    /// # Errors
    /// Returns [`InvalidService`] if a part is blank or contains a control character.
    pub fn new(namespace: &str, group: &str, name: &str) -> Result<Self, InvalidService> {
        if ![namespace, group, name].into_iter().all(is_valid_part) {
            return Err(InvalidService);
        }
        Ok(Self([namespace, group, name].join(SEPARATOR.encode_utf8(&mut [0; 4])).into()))
    }

    /// Parses the stored form returned by [`ServiceKey::as_str`].
    ///
    /// # Errors
    /// Returns [`InvalidService`] unless there are exactly three valid parts.
    pub fn from_record(text: &str) -> Result<Self, InvalidService> {
        let mut parts = text.split(SEPARATOR);
        let is_key = parts.by_ref().take(3).filter(|part| is_valid_part(part)).count() == 3
            && parts.next().is_none();
        if is_key { Ok(Self(text.into())) } else { Err(InvalidService) }
    }

    /// Returns the stored form: namespace, group and service name, joined by separators.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the range of a namespace's keys in a sorted collection. The bounds are not valid keys.
    #[must_use]
    pub fn namespace_range(namespace: &str) -> Range<Self> {
        // The second character is the one that follows the separator.
        Self(format!("{namespace}{SEPARATOR}").into())..Self(format!("{namespace}\u{3}").into())
    }

    fn part(&self, index: usize) -> &str {
        self.0.split(SEPARATOR).nth(index).unwrap_or_default()
    }

    /// Returns the namespace ID.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.part(0)
    }

    /// Returns the group name.
    #[must_use]
    pub fn group(&self) -> &str {
        self.part(1)
    }

    /// Returns the service name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.part(2)
    }

    /// Returns `group@@name`, the form used in most Nacos responses.
    #[must_use]
    pub fn grouped_name(&self) -> String {
        format!("{}@@{}", self.group(), self.name())
    }
}

impl TryFrom<String> for ServiceKey {
    type Error = InvalidService;

    fn try_from(text: String) -> Result<Self, InvalidService> {
        Self::from_record(&text)
    }
}

impl From<ServiceKey> for String {
    fn from(key: ServiceKey) -> Self {
        key.0.as_ref().to_owned()
    }
}

/// Formats the key as `namespace@@group@@name`.
impl fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@@{}@@{}", self.namespace(), self.group(), self.name())
    }
}

impl fmt::Debug for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The ID of a client that registers instances: the connection ID for gRPC, or for HTTP, the
/// instance's `ip:port` followed by the literal `#true`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId {
    /// The hash of `text`. The derived comparisons check fields in order, so most never read the
    /// string.
    hash: u64,
    text: Arc<str>,
}

impl ClientId {
    fn new(text: Arc<str>) -> Self {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        Self { hash: hasher.finish(), text }
    }

    /// Returns the client ID of an instance that is registered over HTTP and kept alive by
    /// heartbeats.
    #[must_use]
    pub fn for_address(ip: &str, port: u16) -> Self {
        Self::new(format!("{ip}:{port}#true").into())
    }

    /// Returns the client ID of a gRPC connection.
    #[must_use]
    pub fn for_connection(id: &str) -> Self {
        Self::new(id.into())
    }

    /// Returns whether the client's liveness depends on heartbeats rather than on a connection.
    #[must_use]
    pub fn uses_heartbeats(&self) -> bool {
        self.text.ends_with("#true")
    }

    /// Returns the ID as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_range_has_only_that_namespace() {
        let range = ServiceKey::namespace_range("dev");
        for namespace in ["de", "dev", "dev ", "dev-2", "devs", "prod"] {
            let key = ServiceKey::new(namespace, "\u{10ffff}", "s").unwrap();
            assert_eq!(range.contains(&key), namespace == "dev", "{namespace}");
        }
    }

    #[test]
    fn service_key_round_trips() {
        let key = ServiceKey::new("public", "G", "com.x.Y:1.0@a").unwrap();
        assert_eq!((key.namespace(), key.group(), key.name()), ("public", "G", "com.x.Y:1.0@a"));
        assert_eq!(key.grouped_name(), "G@@com.x.Y:1.0@a");
        assert_eq!(ServiceKey::from_record(key.as_str()), Ok(key));
        for (namespace, group, name) in [("", "G", "s"), ("n", " ", "s"), ("n", "G", "a\u{2}b")] {
            assert_eq!(ServiceKey::new(namespace, group, name), Err(InvalidService));
        }
        assert!(ServiceKey::from_record("a\u{2}b").is_err());
        assert!(ServiceKey::from_record("a\u{2}b\u{2}c\u{2}d").is_err());
    }
}
