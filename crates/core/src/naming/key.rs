//! Identity of a service, and of whoever publishes instances of it.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Separates the parts inside a [`ServiceKey`]; no part can hold it.
const SEPARATOR: char = '\u{2}';
/// What instances are in that name no cluster.
pub const DEFAULT_CLUSTER: &str = "DEFAULT";

/// Identity of a service: namespace, group and name in one shared text, ordered so.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ServiceKey(Arc<str>);

/// A part is blank, or holds a control character.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the namespace, group and service name must not be blank or contain control characters")]
pub struct InvalidService;

fn is_part(text: &str) -> bool {
    let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_plain || !text.trim().is_empty() && !text.chars().any(char::is_control)
}

impl ServiceKey {
    /// Joins the three parts.
    ///
    /// # Errors
    /// [`InvalidService`]; the stricter rules of parameters are the edge's.
    pub fn new(namespace: &str, group: &str, name: &str) -> Result<Self, InvalidService> {
        if ![namespace, group, name].into_iter().all(is_part) {
            return Err(InvalidService);
        }
        Ok(Self(format!("{namespace}{SEPARATOR}{group}{SEPARATOR}{name}").into()))
    }

    /// Reads the form that [`ServiceKey::as_str`] gives.
    ///
    /// # Errors
    /// [`InvalidService`] when a part is missing, one too many or wrong.
    pub fn from_record(text: &str) -> Result<Self, InvalidService> {
        let mut parts = text.split(SEPARATOR);
        let is_key = parts.by_ref().take(3).filter(|part| is_part(part)).count() == 3
            && parts.next().is_none();
        if is_key { Ok(Self(text.into())) } else { Err(InvalidService) }
    }

    /// The three parts with separators; the form records keep.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn part(&self, index: usize) -> &str {
        self.0.split(SEPARATOR).nth(index).unwrap_or_default()
    }

    /// The namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.part(0)
    }

    /// The group.
    #[must_use]
    pub fn group(&self) -> &str {
        self.part(1)
    }

    /// The name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.part(2)
    }

    /// `group@@name`, as most answers call it.
    #[must_use]
    pub fn grouped(&self) -> String {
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

/// `namespace@@group@@name`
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

/// Who publishes: a gRPC connection by its id, or over HTTP the instance itself, `ip:port#true`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId {
    /// Of the text. First, so that clients are told apart without a look at it.
    hash: u64,
    text: Arc<str>,
}

impl ClientId {
    fn new(text: Arc<str>) -> Self {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        Self { hash: hasher.finish(), text }
    }

    /// The client of an instance that sends beats.
    #[must_use]
    pub fn of_address(ip: &str, port: u16) -> Self {
        Self::new(format!("{ip}:{port}#true").into())
    }

    /// The client behind a connection.
    #[must_use]
    pub fn of_connection(id: &str) -> Self {
        Self::new(id.into())
    }

    /// Whether it lives by beats, not by a connection.
    #[must_use]
    pub fn sends_beats(&self) -> bool {
        self.text.ends_with("#true")
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_survive_joining() {
        let key = ServiceKey::new("public", "G", "com.x.Y:1.0@a").unwrap();
        assert_eq!((key.namespace(), key.group(), key.name()), ("public", "G", "com.x.Y:1.0@a"));
        assert_eq!(key.grouped(), "G@@com.x.Y:1.0@a");
        assert_eq!(ServiceKey::from_record(key.as_str()), Ok(key));
        for (namespace, group, name) in [("", "G", "s"), ("n", " ", "s"), ("n", "G", "a\u{2}b")] {
            assert_eq!(ServiceKey::new(namespace, group, name), Err(InvalidService));
        }
        assert!(ServiceKey::from_record("a\u{2}b").is_err());
        assert!(ServiceKey::from_record("a\u{2}b\u{2}c\u{2}d").is_err());
    }
}
