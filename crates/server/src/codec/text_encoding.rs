//! Decodes text files in UTF-8 or UTF-16, including password files.

use std::io;
use std::path::{Path, PathBuf};

/// Bytes that are neither UTF-8 nor UTF-16 with a byte order mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InvalidEncoding {
    /// The line of the first invalid byte, if it is known.
    line: Option<usize>,
}

/// The reason a text file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TextFileError {
    #[error("{}: {cause}", .path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error(
        "{}{} is not UTF-8: save it as UTF-8",
        .path.display(),
        .line.map(|line| format!(", line {line},")).unwrap_or_default()
    )]
    Encoding { path: PathBuf, line: Option<usize> },
}

/// Reads a password file, without its byte order mark and trailing line breaks.
///
/// # Errors
/// The file cannot be read or decoded.
pub(crate) fn read_secret_file(path: &Path) -> Result<String, TextFileError> {
    let bytes =
        std::fs::read(path).map_err(|cause| TextFileError::Io { path: path.into(), cause })?;
    let text = text(path, bytes)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Returns a warning if a secret has whitespace that an editor does not show. The whitespace is
/// kept, because removing it would change existing secrets.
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

/// Decodes the contents of a text file.
///
/// # Errors
/// The encoding is not supported.
pub fn text(path: &Path, bytes: Vec<u8>) -> Result<String, TextFileError> {
    decode_text(bytes)
        .map_err(|InvalidEncoding { line }| TextFileError::Encoding { path: path.into(), line })
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which some Windows editors write.
///
/// # Errors
/// The bytes are in neither encoding.
pub(crate) fn decode_text(bytes: Vec<u8>) -> Result<String, InvalidEncoding> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = rest.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16(&units)
            .ok()
            .filter(|_| odd.is_empty())
            .ok_or(InvalidEncoding { line: None })
    };
    match bytes.as_slice() {
        [0xFF, 0xFE, rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => return utf16(rest, u16::from_be_bytes),
        _ => {}
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let before = error.as_bytes().iter().take(valid);
        InvalidEncoding { line: Some(1 + before.filter(|byte| **byte == b'\n').count()) }
    })?;
    // UTF-16 without a byte order mark is valid UTF-8, but contains NUL characters.
    if text.contains('\0') {
        return Err(InvalidEncoding { line: None });
    }
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_error_names_file_and_known_line() {
        let error = |bytes: &[u8]| text(Path::new("f"), bytes.to_vec()).unwrap_err().to_string();
        assert_eq!(error(b"a\n\xff"), "f, line 2, is not UTF-8: save it as UTF-8");
        assert_eq!(error(b"a\0"), "f is not UTF-8: save it as UTF-8");
    }
}
