//! The MD5 digest and the declared type of a config's content.

use std::fmt;

use data_encoding::HEXLOWER;
use md5::{Digest, Md5 as Hasher};

/// Maximum content length, in UTF-16 code units as Nacos counts it (`maxContent`).
pub const MAX_CONTENT_UNITS: usize = 10 * 1024 * 1024;

/// An MD5 digest. Its wire form is 32 lowercase hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Md5(pub [u8; 16]);

impl Md5 {
    /// Computes the digest of `bytes`. At about 650 MB/s, hashing large config content would stall
    /// the state machine, so hash it before proposing.
    #[must_use]
    pub fn compute(bytes: &[u8]) -> Self {
        Self(Hasher::digest(bytes).into())
    }

    /// Computes the digest of a file from `offset` on, whatever its read position. Blocks.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn compute_file(file: &std::fs::File, mut offset: u64) -> std::io::Result<Self> {
        let mut hasher = Hasher::new();
        loop {
            let part = crate::file_io::read_range(file, offset, 1 << 20)?;
            if part.is_empty() {
                return Ok(Self(hasher.finalize().into()));
            }
            hasher.update(&part);
            offset += part.len() as u64;
        }
    }

    /// Parses 32 lowercase hexadecimal digits, as clients send them.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        // Check the length first, because `decode_mut` panics unless the input fits the output.
        let text: &[u8; 32] = text.as_bytes().try_into().ok()?;
        let mut digest = [0; 16];
        HEXLOWER.decode_mut(text, &mut digest).ok()?;
        Some(Self(digest))
    }

    /// Returns the digest as 32 lowercase hexadecimal digits.
    #[must_use]
    pub fn to_hex(&self) -> [u8; 32] {
        let mut text = [0; 32];
        HEXLOWER.encode_mut(&self.0, &mut text);
        text
    }
}

impl fmt::Display for Md5 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.to_hex()).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Md5 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The format that a publisher declares for a config's content. The discriminants are stored in the
/// `content_type` fields of `record.proto`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(u8)]
pub enum ContentType {
    /// Plain text. A publish with an unknown or blank type also gets this type.
    #[default]
    Text = 0,
    /// Java properties.
    Properties = 1,
    /// An XML document.
    Xml = 2,
    /// A JSON document.
    Json = 3,
    /// An HTML document.
    Html = 4,
    /// A YAML document.
    Yaml = 5,
    /// A TOML document.
    Toml = 6,
    /// The type that Nacos names `unset`. It is distinct from the default, plain text.
    Unset = 7,
}

impl ContentType {
    const ALL: [Self; 8] = [
        Self::Text,
        Self::Properties,
        Self::Xml,
        Self::Json,
        Self::Html,
        Self::Yaml,
        Self::Toml,
        Self::Unset,
    ];

    /// Parses a Nacos type name, case-sensitively.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Parses a Nacos type name, and falls back to `text` for an unknown name.
    #[must_use]
    pub fn parse_or_text(name: &str) -> Self {
        Self::parse(name).unwrap_or_default()
    }

    /// Parses a type name or a file extension, such as `yml`, in any letter case.
    #[must_use]
    pub fn parse_alias(name: &str) -> Option<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "yml" => Some(Self::Yaml),
            "htm" => Some(Self::Html),
            "txt" => Some(Self::Text),
            name => Self::parse(name),
        }
    }

    /// Returns the type that the extension of a data ID implies, or `text`.
    #[must_use]
    pub fn from_extension(data_id: &str) -> Self {
        let implied = data_id.rsplit_once('.').and_then(|(_, end)| Self::parse_alias(end));
        implied.filter(|it| *it != Self::Unset).unwrap_or_default()
    }

    /// Returns the Nacos type name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Properties => "properties",
            Self::Xml => "xml",
            Self::Json => "json",
            Self::Html => "html",
            Self::Yaml => "yaml",
            Self::Toml => "toml",
            Self::Unset => "unset",
        }
    }

    /// Returns the number that represents this type in log entries and stored rows.
    #[must_use]
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// Returns the type for a stored number. An unknown number from a newer release yields `text`.
    #[must_use]
    pub fn from_code(code: u32) -> Self {
        Self::ALL.into_iter().find(|kind| u32::from(kind.code()) == code).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn md5_matches_nacos_samples() {
        for (content, digest) in [
            ("hello", "5d41402abc4b2a76b9719d911017c592"),
            ("测试", "db06c78d1e24cf708a14ce81c9b617ec"),
            ("a=1", "3872c9ae3f427af0be0ead09d07ae2cf"),
        ] {
            let md5 = Md5::compute(content.as_bytes());
            assert_eq!(md5.to_string(), digest);
            assert_eq!(Md5::parse(digest), Some(md5));
        }
        for invalid in ["", "5d41", "5D41402ABC4B2A76B9719D911017C592", &"g".repeat(32)] {
            assert_eq!(Md5::parse(invalid), None);
        }
    }

    #[test]
    fn content_type_parsing_is_case_sensitive() {
        assert_eq!(ContentType::parse_or_text("yaml"), ContentType::Yaml);
        assert_eq!(ContentType::parse_or_text("YAML"), ContentType::Text);
        for kind in ContentType::ALL {
            assert_eq!(ContentType::from_code(u32::from(kind.code())), kind);
            assert_eq!(ContentType::parse_or_text(kind.as_str()), kind);
        }
    }
}
