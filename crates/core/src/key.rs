//! Config identifiers: namespace, group, data ID, and the group key that combines them.
//!
//! This module enforces only the character set and length limits common to all protocols. Each
//! protocol maps [`InvalidKey`] to its own error text.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The namespace used when a request leaves it blank.
pub const PUBLIC_NAMESPACE: &str = "public";

/// Separates the namespace, group and data ID in a [`GroupKey`]. None of them may contain it.
const SEPARATOR: char = '\u{2}';

/// A part of a config key, used to report validation errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyPart {
    /// The namespace ID, which Nacos requests call `tenant` or `namespaceId`.
    Namespace,
    /// The group.
    Group,
    /// The data ID.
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

/// A validation error in one part of a config key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKey {
    /// The namespace ID, group or data ID is empty or contains only whitespace.
    #[error("{0} must not be blank")]
    Blank(KeyPart),
    /// The namespace ID, group or data ID contains a character other than letters, digits and
    /// `_-.:`.
    #[error("{0} contains an illegal character: use only letters, digits, _ - . and :")]
    Character(KeyPart),
    /// The namespace ID, group or data ID exceeds its length limit.
    #[error("{part} is longer than {limit} characters")]
    TooLong {
        /// The part of the key that is too long.
        part: KeyPart,
        /// The limit, in characters.
        limit: usize,
    },
}

impl InvalidKey {
    /// Returns which part of the key is invalid: the namespace ID, group or data ID.
    #[must_use]
    pub const fn part(&self) -> KeyPart {
        match self {
            Self::Blank(part) | Self::Character(part) | Self::TooLong { part, .. } => *part,
        }
    }
}

/// For each byte, whether it is an ASCII character that a key may contain.
#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
const IS_PLAIN: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0_u8;
    while byte.is_ascii() {
        table[byte as usize] =
            byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.' | b':');
        byte += 1;
    }
    table
};

/// Removes the leading ASCII key characters from `text`. Returns whether there were 1 to `limit`.
fn skip_plain(text: &mut &[u8], limit: usize) -> bool {
    let is_plain = |byte: &&u8| IS_PLAIN.get(usize::from(**byte)) == Some(&true);
    let length = text.iter().take_while(is_plain).count();
    *text = text.get(length..).unwrap_or_default();
    (1..=limit).contains(&length)
}

/// Validates `text` as a namespace ID, group or data ID of at most `limit` characters.
fn check_part(part: KeyPart, text: &str, limit: usize) -> Result<(), InvalidKey> {
    // Fast path: nearly all keys are plain ASCII.
    let mut rest = text.as_bytes();
    if skip_plain(&mut rest, limit) && rest.is_empty() {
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

/// Returns whether a key may contain `c`: a Unicode letter or digit, or one of `_-.:`.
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
            /// Maximum length, in characters.
            pub const MAX_CHARS: usize = $limit;

            /// Validates and stores `text`.
            ///
            /// # Errors
            /// Returns [`InvalidKey`] if it is blank, too long or contains an illegal character.
            pub fn parse(text: &str) -> Result<Self, InvalidKey> {
                check_part($part, text, Self::MAX_CHARS).map(|()| Self(Arc::from(text)))
            }

            /// Returns the original string.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        display_str!($name);
    };
}

key_type!(
    /// A namespace ID of 1 to 128 characters. The API layer maps a blank ID to
    /// [`PUBLIC_NAMESPACE`].
    NamespaceId, KeyPart::Namespace, 128
);
key_type!(
    /// A group name of 1 to 128 characters.
    Group, KeyPart::Group, 128
);
key_type!(
    /// A data ID of 1 to 256 characters.
    DataId, KeyPart::DataId, 256
);

impl NamespaceId {
    /// Returns the default namespace.
    #[must_use]
    pub fn public() -> Self {
        Self(Arc::from(PUBLIC_NAMESPACE))
    }

    /// Trims and parses `text`. A blank string yields the public namespace.
    ///
    /// # Errors
    /// Returns [`InvalidKey`] as [`NamespaceId::parse`] does.
    pub fn parse_or_public(text: &str) -> Result<Self, InvalidKey> {
        let text = text.trim();
        if text.is_empty() { Ok(Self::public()) } else { Self::parse(text) }
    }
}

/// The key of a config, in one shared allocation. Keys sort by namespace, group, then data ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupKey(Arc<str>);

impl GroupKey {
    /// Joins a namespace ID, group and data ID into a key.
    #[must_use]
    pub fn new(namespace: &NamespaceId, group: &Group, data_id: &DataId) -> Self {
        Self::join([namespace.as_str(), group.as_str(), data_id.as_str()])
    }

    /// Validates a namespace ID, group and data ID, and joins them into a key. A blank namespace
    /// means the public namespace.
    ///
    /// # Errors
    /// Returns [`InvalidKey`] for the first invalid part, in the order namespace, data ID, group.
    pub fn parse(namespace: &str, group: &str, data_id: &str) -> Result<Self, InvalidKey> {
        let namespace = Some(namespace.trim()).filter(|text| !text.is_empty());
        let namespace = namespace.unwrap_or(PUBLIC_NAMESPACE);
        Self::check([namespace, group, data_id])?;
        Ok(Self::join([namespace, group, data_id]))
    }

    fn check([namespace, group, data_id]: [&str; 3]) -> Result<(), InvalidKey> {
        check_part(KeyPart::Namespace, namespace, NamespaceId::MAX_CHARS)?;
        check_part(KeyPart::DataId, data_id, DataId::MAX_CHARS)?;
        check_part(KeyPart::Group, group, Group::MAX_CHARS)
    }

    fn join(parts: [&str; 3]) -> Self {
        let mut text = String::with_capacity(parts.iter().map(|part| part.len() + 1).sum());
        for (number, part) in parts.into_iter().enumerate() {
            if number > 0 {
                text.push(SEPARATOR);
            }
            text.push_str(part);
        }
        Self(Arc::from(text))
    }

    /// Returns a range bound that sorts just before all keys of `namespace`.
    #[must_use]
    pub fn namespace_start(namespace: &NamespaceId) -> Self {
        Self(Arc::from(format!("{namespace}{SEPARATOR}")))
    }

    /// Returns a range bound that sorts just after all keys of `namespace`.
    #[must_use]
    pub fn namespace_end(namespace: &NamespaceId) -> Self {
        // U+0003 sorts directly after the separator, U+0002, and cannot occur in a key.
        Self(Arc::from(format!("{namespace}\u{3}")))
    }

    /// Returns a range bound that sorts just before all keys of `group` in `namespace`.
    #[must_use]
    pub fn group_start(namespace: &NamespaceId, group: &Group) -> Self {
        Self(Arc::from(format!("{namespace}{SEPARATOR}{group}{SEPARATOR}")))
    }

    /// Returns a range bound with any stored form, which does not have to be that of a valid key.
    pub(crate) fn bound(text: &str) -> Self {
        Self(Arc::from(text))
    }

    /// Parses the stored form returned by [`GroupKey::as_str`].
    ///
    /// # Errors
    /// Returns [`InvalidKey`] if a part is missing or invalid.
    pub fn from_record(text: &str) -> Result<Self, InvalidKey> {
        // Fast path: check a plain ASCII key in one pass.
        let mut rest = text.as_bytes();
        let mut is_part = |limit, end| {
            skip_plain(&mut rest, limit) && rest.split_off_first().copied().map(char::from) == end
        };
        if is_part(NamespaceId::MAX_CHARS, Some(SEPARATOR))
            && is_part(Group::MAX_CHARS, Some(SEPARATOR))
            && is_part(DataId::MAX_CHARS, None)
        {
            return Ok(Self(Arc::from(text)));
        }
        let mut parts = text.split(SEPARATOR);
        Self::check([(); 3].map(|()| parts.next().unwrap_or_default()))?;
        if parts.next().is_some() {
            return Err(InvalidKey::Character(KeyPart::DataId));
        }
        Ok(Self(Arc::from(text)))
    }

    /// Returns the stored form: namespace, group and data ID, joined by separators.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the namespace, group and data ID.
    #[must_use]
    pub fn parts(&self) -> [&str; 3] {
        // The separator is a single byte, and scanning bytes is faster than scanning characters.
        let mut ends =
            self.0.bytes().enumerate().filter(|(_, byte)| char::from(*byte) == SEPARATOR);
        let mut end = || ends.next().map_or(self.0.len(), |(at, _)| at);
        let first = end();
        let second = end();
        let part = |from, to| self.0.get(from..to).unwrap_or_default();
        [part(0, first), part(first + 1, second), part(second + 1, self.0.len())]
    }

    fn part(&self, index: usize) -> &str {
        self.parts().get(index).copied().unwrap_or_default()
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

    /// Returns the data ID.
    #[must_use]
    pub fn data_id(&self) -> &str {
        self.part(2)
    }
}

impl FromStr for GroupKey {
    type Err = InvalidKey;

    /// Parses a Nacos group key: `dataId+group+namespace`, or `dataId+group` for the public
    /// namespace. Escapes are not decoded, because the characters that they represent are illegal
    /// in a key.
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

/// Formats the Nacos group key: `dataId+group+namespace`, with `+` and `%` escaped.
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

/// The exclusive bounds of a scan over configs. `None` leaves that end open.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeyBounds<'a> {
    /// The key after which the scan starts.
    pub after: Option<&'a GroupKey>,
    /// The key before which the scan ends.
    pub before: Option<&'a GroupKey>,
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
    fn key_parts_validate_identically_alone_and_joined() {
        let long = "x".repeat(129);
        for text in ["a", "a.b:c-d_e", "", " ", "a b", "测", "a\u{2}b", long.as_str()] {
            let alone = Group::parse(text).map(|group| group.to_string());
            let together = GroupKey::parse("", text, "d").map(|key| key.group().to_owned());
            assert_eq!(together, alone, "{text:?}");
            for parts in [[text, "g", "d"], ["n", text, "d"], ["n", "g", &text.repeat(2)]] {
                let stored = GroupKey::from_record(&parts.join("\u{2}"));
                assert_eq!(stored.is_ok(), alone.is_ok(), "{parts:?}");
            }
        }
        assert_eq!(GroupKey::parse(" n ", "g", "d"), key("n", "g", "d"));
        assert_eq!(GroupKey::parse("a b", "", "").unwrap_err().part(), KeyPart::Namespace);
        assert_eq!(GroupKey::parse("", "", "").unwrap_err().part(), KeyPart::DataId);
    }

    #[test]
    fn group_key_round_trips() {
        let parsed = key(" ", "G", "a:b-c_d.测").expect("valid");
        assert_eq!(
            (parsed.namespace(), parsed.group(), parsed.data_id()),
            ("public", "G", "a:b-c_d.测")
        );
        assert_eq!(GroupKey::from_record(parsed.as_str()), Ok(parsed.clone()));
        assert_eq!(parsed.to_string(), "a:b-c_d.测+G+public");
        assert_eq!(parsed.to_string().parse(), Ok(parsed));
    }

    #[test]
    fn group_key_parses_nacos_form() {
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
    fn invalid_key_names_the_invalid_part() {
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
