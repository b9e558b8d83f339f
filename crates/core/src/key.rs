//! Identity of a configuration: namespace, group and data id, and the group key made of them.
//!
//! Only the character sets and lengths that no dialect may exceed live here. The texts of the
//! refusals belong to the dialects, which match on [`InvalidKey`].

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The namespace that a blank name means.
pub const PUBLIC_NAMESPACE: &str = "public";

/// Separates the parts inside a [`GroupKey`]; no part can hold it.
const SEPARATOR: char = '\u{2}';

/// Which part of a key was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyPart {
    /// The namespace (`tenant`, `namespaceId`).
    Namespace,
    /// The group.
    Group,
    /// The data id.
    DataId,
}

impl std::fmt::Display for KeyPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Namespace => "namespace ID",
            Self::Group => "group",
            Self::DataId => "data ID",
        })
    }
}

/// Why a part of a key was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKey {
    /// Nothing but white space.
    #[error("{0} must not be blank")]
    Blank(KeyPart),
    /// A character outside letters, digits and `_-.:`.
    #[error("{0} contains an illegal character: use only letters, digits, _ - . and :")]
    Character(KeyPart),
    /// Longer than the limit, in characters.
    #[error("{part} is longer than {limit} characters")]
    TooLong {
        /// The part.
        part: KeyPart,
        /// Its limit in characters.
        limit: usize,
    },
}

impl InvalidKey {
    /// The part that was refused.
    #[must_use]
    pub const fn part(&self) -> KeyPart {
        match self {
            Self::Blank(part) | Self::Character(part) | Self::TooLong { part, .. } => *part,
        }
    }
}

/// Whether a text may be this part of a key.
fn check_part(part: KeyPart, text: &str, limit: usize) -> Result<(), InvalidKey> {
    let is_plain =
        |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.' | b':');
    // Nearly all are: one look at each byte tells.
    if (1..=limit).contains(&text.len()) && text.bytes().all(is_plain) {
        return Ok(());
    }
    if text.trim().is_empty() {
        return Err(InvalidKey::Blank(part));
    }
    if text.chars().count() > limit {
        return Err(InvalidKey::TooLong { part, limit });
    }
    if !text.chars().all(is_key_character) {
        return Err(InvalidKey::Character(part));
    }
    Ok(())
}

/// Whether a key may hold this character: a Unicode letter or digit, or one of `_-.:`.
#[must_use]
pub fn is_key_character(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | ':')
}

macro_rules! display_str {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

macro_rules! key_type {
    ($(#[$doc:meta])* $name:ident, $part:expr, $limit:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Longest accepted text, in characters.
            pub const MAX_CHARS: usize = $limit;

            /// Checks and keeps a text.
            ///
            /// # Errors
            /// [`InvalidKey`] says which part is wrong and how.
            pub fn parse(text: &str) -> Result<Self, InvalidKey> {
                check_part($part, text, Self::MAX_CHARS).map(|()| Self(Arc::from(text)))
            }

            /// The text as given.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        display_str!($name);
    };
}

key_type!(
    /// Namespace: 1 to 128 characters; blank means [`PUBLIC_NAMESPACE`], which the edge maps.
    NamespaceId, KeyPart::Namespace, 128
);
key_type!(
    /// Group: 1 to 128 characters.
    Group, KeyPart::Group, 128
);
key_type!(
    /// Data id: 1 to 256 characters.
    DataId, KeyPart::DataId, 256
);

impl NamespaceId {
    /// The namespace of clients that name none.
    #[must_use]
    pub fn public() -> Self {
        Self(Arc::from(PUBLIC_NAMESPACE))
    }

    /// Blank text is the public namespace; anything else is trimmed and parsed.
    ///
    /// # Errors
    /// [`InvalidKey`] as [`NamespaceId::parse`].
    pub fn parse_or_public(text: &str) -> Result<Self, InvalidKey> {
        let text = text.trim();
        if text.is_empty() { Ok(Self::public()) } else { Self::parse(text) }
    }
}

/// Identity of a configuration. One shared allocation, ordered by namespace, group, data id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupKey(Arc<str>);

impl GroupKey {
    /// Joins the three parts.
    #[must_use]
    pub fn new(namespace: &NamespaceId, group: &Group, data_id: &DataId) -> Self {
        Self::joined([namespace.as_str(), group.as_str(), data_id.as_str()])
    }

    /// Checks and joins the three parts. A blank namespace is the public one.
    ///
    /// # Errors
    /// [`InvalidKey`] of the first part that is refused: the namespace, the data id, the group.
    pub fn parse(namespace: &str, group: &str, data_id: &str) -> Result<Self, InvalidKey> {
        let namespace = Some(namespace.trim()).filter(|text| !text.is_empty());
        let namespace = namespace.unwrap_or(PUBLIC_NAMESPACE);
        Self::check([namespace, group, data_id])?;
        Ok(Self::joined([namespace, group, data_id]))
    }

    fn check([namespace, group, data_id]: [&str; 3]) -> Result<(), InvalidKey> {
        check_part(KeyPart::Namespace, namespace, NamespaceId::MAX_CHARS)?;
        check_part(KeyPart::DataId, data_id, DataId::MAX_CHARS)?;
        check_part(KeyPart::Group, group, Group::MAX_CHARS)
    }

    fn joined(parts: [&str; 3]) -> Self {
        let mut text = String::with_capacity(parts.iter().map(|part| part.len() + 1).sum());
        for (number, part) in parts.into_iter().enumerate() {
            if number > 0 {
                text.push(SEPARATOR);
            }
            text.push_str(part);
        }
        Self(Arc::from(text))
    }

    /// Before every key of a namespace and after those of namespaces before it, for ranges.
    #[must_use]
    pub fn first_of(namespace: &NamespaceId) -> Self {
        Self(Arc::from(format!("{namespace}{SEPARATOR}")))
    }

    /// Behind every key of a namespace and before those of namespaces after it.
    #[must_use]
    pub fn end_of(namespace: &NamespaceId) -> Self {
        // The character after the separator: no key can hold it.
        Self(Arc::from(format!("{namespace}\u{3}")))
    }

    /// As [`Self::first_of`], of a group in a namespace.
    #[must_use]
    pub fn first_of_group(namespace: &NamespaceId, group: &Group) -> Self {
        Self(Arc::from(format!("{namespace}{SEPARATOR}{group}{SEPARATOR}")))
    }

    /// Reads the form that [`GroupKey::as_str`] gives, as stored in records.
    ///
    /// # Errors
    /// [`InvalidKey`] when a part is missing or refused.
    pub fn from_record(text: &str) -> Result<Self, InvalidKey> {
        let mut parts = text.split(SEPARATOR);
        Self::check([(); 3].map(|()| parts.next().unwrap_or_default()))?;
        if parts.next().is_some() {
            return Err(InvalidKey::Character(KeyPart::DataId));
        }
        Ok(Self(Arc::from(text)))
    }

    /// Namespace, group and data id as one text with separators; the form records keep.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Namespace, group and data id.
    #[must_use]
    pub fn parts(&self) -> [&str; 3] {
        // A separator is one byte: looking at bytes is cheaper than at characters.
        let mut ends =
            self.0.bytes().enumerate().filter(|(_, byte)| char::from(*byte) == SEPARATOR);
        let mut end = || ends.next().map_or(self.0.len(), |(at, _)| at);
        let (first, second) = (end(), end());
        let part = |from, to| self.0.get(from..to).unwrap_or_default();
        [part(0, first), part(first + 1, second), part(second + 1, self.0.len())]
    }

    fn part(&self, index: usize) -> &str {
        self.parts().get(index).copied().unwrap_or_default()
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

    /// The data id.
    #[must_use]
    pub fn data_id(&self) -> &str {
        self.part(2)
    }
}

impl FromStr for GroupKey {
    type Err = InvalidKey;

    /// Reads the wire's group key: `dataId+group`, in the public namespace, or
    /// `dataId+group+namespace`. Its escapes need no decoding: what they stand for cannot be in a
    /// key.
    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        let mut parts = text.splitn(3, '+');
        let mut next = || parts.next().unwrap_or_default();
        let [data_id, group, namespace] = [(); 3].map(|()| next());
        Self::parse(namespace, group, data_id)
    }
}

impl fmt::Debug for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The wire's group key: `dataId+group+namespace` with `+` and `%` escaped.
impl fmt::Display for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |text: &str| text.replace('%', "%25").replace('+', "%2B");
        write!(
            f,
            "{}+{}+{}",
            escape(self.data_id()),
            escape(self.group()),
            escape(self.namespace())
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(namespace: &str, group: &str, data_id: &str) -> Result<GroupKey, InvalidKey> {
        Ok(GroupKey::new(
            &NamespaceId::parse_or_public(namespace)?,
            &Group::parse(group)?,
            &DataId::parse(data_id)?,
        ))
    }

    #[test]
    fn parts_are_checked_alike_alone_and_together() {
        let long = "x".repeat(129);
        for text in ["a", "a.b:c-d_e", "", " ", "a b", "测", "a\u{2}b", long.as_str()] {
            let alone = Group::parse(text).map(|group| group.to_string());
            let together = GroupKey::parse("", text, "d").map(|key| key.group().to_owned());
            assert_eq!(together, alone, "{text:?}");
        }
        assert_eq!(GroupKey::parse(" n ", "g", "d"), key("n", "g", "d"));
        assert_eq!(GroupKey::parse("a b", "", "").unwrap_err().part(), KeyPart::Namespace);
        assert_eq!(GroupKey::parse("", "", "").unwrap_err().part(), KeyPart::DataId);
    }

    #[test]
    fn parts_survive_joining() {
        let made = key(" ", "G", "a:b-c_d.测").expect("valid");
        assert_eq!((made.namespace(), made.group(), made.data_id()), ("public", "G", "a:b-c_d.测"));
        assert_eq!(GroupKey::from_record(made.as_str()), Ok(made.clone()));
        assert_eq!(made.to_string(), "a:b-c_d.测+G+public");
        assert_eq!(made.to_string().parse(), Ok(made));
    }

    #[test]
    fn keys_of_the_wire_are_read() {
        for (text, want) in [
            ("d+G+dev", Ok(key("dev", "G", "d"))),
            ("d+G", Ok(key("", "G", "d"))),
            ("d+G+", Ok(key("", "G", "d"))),
            ("d", Err(InvalidKey::Blank(KeyPart::Group))),
            ("", Err(InvalidKey::Blank(KeyPart::DataId))),
            ("d+G+n+x", Err(InvalidKey::Character(KeyPart::Namespace))),
            ("d%25+G", Err(InvalidKey::Character(KeyPart::DataId))),
        ] {
            assert_eq!(text.parse::<GroupKey>(), want.and_then(|key| key), "{text}");
        }
    }

    #[test]
    fn refusals_name_the_part() {
        let long = "x".repeat(129);
        let cases = [
            (key("", "", "d"), InvalidKey::Blank(KeyPart::Group)),
            (key("", "G", " "), InvalidKey::Blank(KeyPart::DataId)),
            (key("", "G", "a b"), InvalidKey::Character(KeyPart::DataId)),
            (key("n/s", "G", "d"), InvalidKey::Character(KeyPart::Namespace)),
            (key("", &long, "d"), InvalidKey::TooLong { part: KeyPart::Group, limit: 128 }),
            (key("", "G", "a\u{2}b"), InvalidKey::Character(KeyPart::DataId)),
        ];
        for (got, want) in cases {
            assert_eq!(got, Err(want));
        }
        assert!(GroupKey::from_record("a\u{2}b").is_err());
        assert!(GroupKey::from_record("a\u{2}b\u{2}c\u{2}d").is_err());
    }
}
