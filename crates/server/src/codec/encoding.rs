//! Decodes text files in UTF-8 or UTF-16, including password files.

use std::path::Path;

/// Reads a password file, without its byte order mark and trailing line breaks.
///
/// # Errors
/// Returns a message with the path if the file cannot be read or decoded.
pub(crate) fn password(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let text = text(path, bytes)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Decodes the contents of a text file.
///
/// # Errors
/// Returns a message with the path if the encoding is not supported.
pub(crate) fn text(path: &Path, bytes: Vec<u8>) -> Result<String, String> {
    decode_text(bytes)
        .map_err(|location| format!("{}{location} is not UTF-8: save it as UTF-8", path.display()))
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which some Windows editors write.
///
/// # Errors
/// Returns the location of the invalid bytes as ", line N,", or an empty string if it is unknown.
pub(crate) fn decode_text(bytes: Vec<u8>) -> Result<String, String> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = rest.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16(&units).ok().filter(|_| odd.is_empty()).ok_or_else(String::new)
    };
    match bytes.as_slice() {
        [0xFF, 0xFE, rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => return utf16(rest, u16::from_be_bytes),
        _ => {}
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let before = error.as_bytes().iter().take(valid);
        format!(", line {},", 1 + before.filter(|byte| **byte == b'\n').count())
    })?;
    // UTF-16 without a byte order mark is valid UTF-8, but contains NUL characters.
    if text.contains('\0') {
        return Err(String::new());
    }
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}
