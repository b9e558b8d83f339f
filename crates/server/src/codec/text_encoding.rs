//! Turns the bytes of a file into text, and reads password files.

use std::borrow::Cow;
use std::io;
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8};

/// Bytes that are not text in the selected encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding} text: save the file as UTF-8")]
pub struct InvalidText {
    encoding: &'static str,
    line: usize,
}

/// The reason a text file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TextFileError {
    #[error("{}: {cause}", .path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error("{}: {cause}", .path.display())]
    Encoding { path: PathBuf, cause: InvalidText },
}

/// Whether a file may contain NUL characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nul {
    /// For a format that can hold arbitrary values, such as a SQL dump.
    Allowed,
    /// For a text file. UTF-16 without a byte order mark, and many binary files, are otherwise valid
    /// UTF-8.
    Rejected,
}

/// Decodes a file by its byte order mark, which is removed, or else as `encoding`.
///
/// # Errors
/// The bytes are not text in the selected encoding.
pub fn decode<'a>(
    bytes: &'a [u8],
    encoding: &'static Encoding,
    nul: Nul,
) -> Result<Cow<'a, str>, InvalidText> {
    let (text, encoding, is_malformed) = encoding.decode(bytes);
    let malformed = if is_malformed { text.split_once(char::REPLACEMENT_CHARACTER) } else { None };
    match malformed.or_else(|| text.split_once('\0').filter(|_| nul == Nul::Rejected)) {
        Some((before, _)) => {
            Err(InvalidText { encoding: encoding.name(), line: 1 + before.matches('\n').count() })
        }
        None => Ok(text),
    }
}

/// Decodes a text file whose encoding the user cannot name: UTF-8, or UTF-16 with a byte order mark.
///
/// # Errors
/// The bytes are in neither encoding.
pub fn decode_unicode(bytes: &[u8]) -> Result<String, InvalidText> {
    decode(bytes, UTF_8, Nul::Rejected).map(Cow::into_owned)
}

/// Like [`decode_unicode`], for the contents of the file at `path`.
///
/// # Errors
/// The error names the file.
pub fn text(path: &Path, bytes: &[u8]) -> Result<String, TextFileError> {
    decode_unicode(bytes).map_err(|cause| TextFileError::Encoding { path: path.into(), cause })
}

/// Reads a password file, without its byte order mark and trailing line breaks.
///
/// # Errors
/// The file cannot be read or decoded.
pub(crate) fn read_secret_file(path: &Path) -> Result<String, TextFileError> {
    let bytes =
        std::fs::read(path).map_err(|cause| TextFileError::Io { path: path.into(), cause })?;
    let text = text(path, &bytes)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Returns a warning if a secret has whitespace that an editor does not show. The whitespace is
/// kept, because it can be part of the secret.
pub fn stray_whitespace(secret: &str) -> Option<&'static str> {
    let is_blank = |it: char| it.is_whitespace() || matches!(it, '\u{200b}' | '\u{feff}');
    if secret.trim_matches(is_blank) != secret {
        Some("starts or ends with whitespace, which is kept as part of it")
    } else if secret.contains(['\r', '\n']) {
        Some("has several lines, which are all kept as part of it")
    } else {
        None
    }
}

/// Logs a warning if the secret in a setting's file has stray whitespace.
pub(crate) fn log_stray_whitespace(setting: &str, secret: &str) {
    if let Some(problem) = stray_whitespace(secret) {
        tracing::warn!("the secret in {setting} {problem}");
    }
}

#[cfg(test)]
mod tests {
    use encoding_rs::{GBK, UTF_16LE, WINDOWS_1252};

    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn byte_order_mark_overrides_the_named_encoding() {
        let marked = "\u{feff}é: 测😀";
        for bytes in
            [marked.into(), utf16(marked, u16::to_le_bytes), utf16(marked, u16::to_be_bytes)]
        {
            for encoding in [UTF_8, GBK] {
                assert_eq!(
                    decode(&bytes, encoding, Nul::Rejected).unwrap(),
                    "é: 测😀",
                    "{bytes:?}"
                );
            }
        }
    }

    #[test]
    fn file_without_a_mark_has_the_named_encoding() {
        for (bytes, encoding, expected) in [
            ("é: \u{fffd}".as_bytes(), UTF_8, "é: \u{fffd}"),
            (b"\xb2\xe2", GBK, "测"),
            (b"caf\xe9", WINDOWS_1252, "café"),
            (b"a\0", UTF_16LE, "a"),
        ] {
            assert_eq!(decode(bytes, encoding, Nul::Rejected).unwrap(), expected);
        }
    }

    #[test]
    fn invalid_bytes_fail_with_file_line_and_encoding() {
        for (bytes, line, encoding) in [
            (&b"a\n\xb2\xe2\n"[..], 2, "UTF-8"),
            (b"\xef\xbb\xbfcaf\xe9", 1, "UTF-8"),
            // UTF-16 without a mark, with an odd length, and with an unpaired surrogate.
            (b"a\0\n\0", 1, "UTF-8"),
            (b"\xff\xfe\n\0a", 2, "UTF-16LE"),
            (b"\xfe\xff\xd8\0", 1, "UTF-16BE"),
            // The mark of UTF-32 starts with that of UTF-16.
            (b"\xff\xfe\0\0a\0\0\0", 1, "UTF-16LE"),
        ] {
            assert_eq!(
                text(Path::new("f"), bytes).unwrap_err().to_string(),
                format!("f: line {line} is not valid {encoding} text: save the file as UTF-8")
            );
        }
    }

    #[test]
    fn allowing_nul_does_not_allow_invalid_bytes() {
        assert_eq!(decode(b"a\0", UTF_8, Nul::Allowed).unwrap(), "a\0");
        assert!(decode(b"a\xff", UTF_8, Nul::Allowed).is_err());
    }
}
