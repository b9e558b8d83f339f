//! Reads and decodes text files and standard input.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use encoding_rs::{Encoding, GBK, UTF_8, UTF_16BE, UTF_16LE};
use quorate_core::content::MAX_CONTENT_UNITS;

use super::output::print_error;

/// Maximum size of a file that can still decode to valid content. The content limit is in UTF-16
/// code units, and one unit takes at most 4 bytes in a file (in GB 18030, or as a CRLF in UTF-16
/// that becomes LF). A byte order mark adds 4.
///
/// The CLI checks only this fixed limit. The limit on request bodies is configurable, so the server
/// checks that.
const MAX_CONTENT_FILE_BYTES: u64 = 4 * MAX_CONTENT_UNITS as u64 + 4;

/// The largest text file of any other kind, such as an export that holds many configurations.
const MAX_FILE_BYTES: u64 = 1 << 30;

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("is too large ({0} bytes)")]
    TooLarge(u64),
    #[error("is too large (more than {0} bytes)")]
    StreamTooLarge(u64),
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Debug, thiserror::Error)]
#[error(
    "not valid {name}: save the file as UTF-8, or pass its encoding, for example --encoding {guess}"
)]
struct WrongEncoding {
    name: &'static str,
    guess: &'static str,
}

/// Removes the advice about `--encoding` from an error, for a file that has no such flag.
pub(crate) fn without_flag(error: anyhow::Error) -> anyhow::Error {
    let Some(&WrongEncoding { name, .. }) = error.downcast_ref() else { return error };
    anyhow!("{error}: not valid {name}: save the file as UTF-8")
}

/// Like [`read`], for a file whose encoding no flag selects.
pub(crate) fn read_unicode(path: &Path) -> Result<String> {
    read(path, None).map_err(without_flag)
}

/// Returns true if `path` is `-` or another name for standard input.
pub(crate) fn is_stdin(path: &Path) -> bool {
    ["-", "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0"].iter().any(|name| path == Path::new(name))
}

pub(crate) fn label(path: &Path) -> String {
    if is_stdin(path) { "standard input".to_owned() } else { path.display().to_string() }
}

/// Reads a text file, or [standard input](is_stdin).
///
/// # Errors
/// The file is unreadable, too large, or not text in the expected encoding.
pub(crate) fn read(path: &Path, encoding: Option<&str>) -> Result<String> {
    read_text(path, encoding, MAX_FILE_BYTES, &format!("the limit is {MAX_FILE_BYTES} bytes"))
}

/// Reads the content of one configuration from a file or standard input.
///
/// # Errors
/// As [`read`], with the server's limit on the size of a configuration.
pub(crate) fn read_content(path: &Path, encoding: Option<&str>) -> Result<String> {
    let limit = format!("the limit for a configuration is {MAX_CONTENT_UNITS} characters");
    let content = read_text(path, encoding, MAX_CONTENT_FILE_BYTES, &limit)?;
    if content.len() > MAX_CONTENT_UNITS {
        // Count CRLF as one character, because it may be converted to LF before publishing.
        let length = content.encode_utf16().count() - content.matches("\r\n").count();
        if length > MAX_CONTENT_UNITS {
            bail!("{} is too large ({length} characters): {limit}", label(path));
        }
    }
    Ok(content)
}

/// Reads and decodes up to `max_bytes`. `limit` describes the limit in the error message.
fn read_text(path: &Path, encoding: Option<&str>, max_bytes: u64, limit: &str) -> Result<String> {
    let label = label(path);
    let bytes = read_bytes(path, max_bytes).map_err(|error| match error {
        ReadError::Io(error) => anyhow!("cannot read {label}: {error}"),
        ReadError::TooLarge(_) | ReadError::StreamTooLarge(_) => {
            anyhow!("{label} {error}: {limit}")
        }
    })?;
    decode(&bytes, encoding).context(label)
}

fn read_bytes(path: &Path, max_bytes: u64) -> Result<Vec<u8>, ReadError> {
    let source: Box<dyn Read> = if is_stdin(path) {
        if io::stdin().is_terminal() {
            print_error("reading from standard input; press Ctrl-D to finish");
        }
        Box::new(io::stdin().lock())
    } else {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        if size > max_bytes {
            return Err(ReadError::TooLarge(size));
        }
        Box::new(file)
    };
    // Limit the read itself, because pipes report no size and a file can grow while it is read.
    let mut bytes = Vec::new();
    if source.take(max_bytes + 1).read_to_end(&mut bytes)? as u64 > max_bytes {
        return Err(ReadError::StreamTooLarge(max_bytes));
    }
    Ok(bytes)
}

/// Decodes `bytes` by their byte order mark, else by `encoding`, else as UTF-8. It never applies a
/// guessed encoding, but may suggest one in the error.
fn decode(bytes: &[u8], encoding: Option<&str>) -> Result<String> {
    let requested = encoding.map(|name| {
        // `latin-1` is a common spelling but not a WHATWG label.
        let name = name.trim().to_ascii_lowercase().replace("latin-", "latin");
        let known = Encoding::for_label(name.as_bytes());
        known.with_context(|| {
            format!("unknown encoding {name:?}: use a name such as gbk, latin1 or utf-16le")
        })
    });
    let requested = requested.transpose()?;
    let encoding = match Encoding::for_bom(bytes) {
        Some((marked, _)) => marked,
        None => requested.unwrap_or(UTF_8),
    };
    let (text, is_malformed) = encoding.decode_with_bom_removal(bytes);
    if is_malformed || text.contains('\0') {
        let name = encoding.name();
        let zeros = |odd| {
            bytes.iter().skip(odd).step_by(2).filter(|byte| **byte == 0).count() * 4 > bytes.len()
        };
        let guess = if zeros(1) {
            UTF_16LE.name()
        } else if zeros(0) {
            UTF_16BE.name()
        } else if bytes.contains(&0) {
            bail!("not a text file");
        } else if encoding == GBK || GBK.decode(bytes).2 {
            "latin1"
        } else {
            "gbk (or latin1 for Western European text)"
        };
        if guess == name {
            bail!("not valid {name}: the file is corrupt or has another encoding");
        }
        bail!(WrongEncoding { name, guess });
    }
    Ok(text.into_owned())
}

/// Decodes a file of a directory that may mix UTF-8 files with files in `encoding`.
pub(crate) fn decode_one_of_many(bytes: &[u8], encoding: Option<&str>) -> Result<String> {
    decode(bytes, encoding.filter(|_| !std::str::from_utf8(bytes).is_ok_and(is_likely_utf8)))
}

/// Returns true if text that decodes as UTF-8 was probably written as UTF-8. About one in six GBK
/// characters is also a valid two-byte UTF-8 sequence, but GBK text rarely decodes to four such
/// characters or to a three-byte sequence.
fn is_likely_utf8(text: &str) -> bool {
    let others = text.chars().filter(|character| !character.is_ascii());
    others.clone().count() > 3 || others.clone().any(|character| character.len_utf8() > 2)
}

/// Converts the line endings of `text` to LF, or to CRLF if the stored content, `current`, uses
/// only CRLF. Otherwise a file saved on another operating system would change every line.
pub(crate) fn match_line_endings(text: &str, current: Option<&str>) -> String {
    if current == Some(text) {
        return text.to_owned();
    }
    let plain = text.replace("\r\n", "\n").replace('\r', "\n");
    let line_endings = current.map_or(0, |current| current.matches('\n').count());
    let uses_crlf = line_endings > 0
        && current.is_some_and(|current| current.matches("\r\n").count() == line_endings);
    if uses_crlf { plain.replace('\n', "\r\n") } else { plain }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_limit_counts_characters_after_decoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |content: String| {
            std::fs::write(file.path(), content).unwrap();
            read_content(file.path(), None).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(read("测".repeat(MAX_CONTENT_UNITS - 1) + "\r\n"), Ok(()));
        let error = read("a".repeat(MAX_CONTENT_UNITS + 1)).unwrap_err();
        assert!(error.contains("is too large (10485761 characters)"), "{error}");
    }

    #[test]
    fn standard_input_has_several_names() {
        let names_stdin = |path| is_stdin(Path::new(path));
        assert!(["-", "/dev/stdin", "/dev/fd/0"].into_iter().all(names_stdin));
        assert!(!names_stdin("./-") && !names_stdin("stdin"));
    }

    #[test]
    fn text_is_decoded_by_bom_or_given_encoding() {
        let utf16 = |bytes: fn(u16) -> [u8; 2], bom: bool| -> Vec<u8> {
            let bom = bom.then_some(0xfeff);
            bom.into_iter().chain("é: 测".encode_utf16()).flat_map(bytes).collect()
        };
        for bytes in [
            "é: 测".as_bytes().to_vec(),
            "\u{feff}é: 测".as_bytes().to_vec(),
            utf16(u16::to_le_bytes, true),
            utf16(u16::to_be_bytes, true),
        ] {
            assert_eq!(decode(&bytes, None).unwrap(), "é: 测", "{bytes:?}");
        }
        assert_eq!(decode(b"\xb2\xe2", Some("GBK")).unwrap(), "测");
        assert_eq!(decode(b"caf\xe9", Some("latin1")).unwrap(), "café");
        assert_eq!(decode(&utf16(u16::to_le_bytes, false), Some("utf-16le")).unwrap(), "é: 测");
        for (requested, expected) in
            [(b"os=64\xce\xbbLinux", "os=64位Linux"), (b"os=64\xc4\xa3Linux", "os=64模Linux")]
        {
            assert_eq!(decode(requested, Some("gbk")).unwrap(), expected, "it could be UTF-8, too");
            assert!(!is_likely_utf8(std::str::from_utf8(requested).unwrap()));
        }
        assert!(["书", "цена"].iter().all(|text| is_likely_utf8(text)));
        // A byte order mark overrides --encoding.
        assert_eq!(decode("\u{feff}é".as_bytes(), Some("gbk")).unwrap(), "é");
    }

    #[test]
    fn undecodable_text_is_rejected_with_a_hint() {
        let plain: Vec<u8> = "a: 1".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, encoding, expected) in [
            (&b"\xb2\xe2"[..], None, "--encoding gbk"),
            (&plain, None, "--encoding UTF-16LE"),
            (b"a", Some("klingon"), "unknown encoding \"klingon\""),
            (b"\x7fELF\x02\x01\x01\0\xff\xfe\xfd", None, "not a text file"),
        ] {
            let reason = decode(bytes, encoding).unwrap_err().to_string();
            assert!(reason.contains(expected), "{reason}");
        }
    }

    #[test]
    fn line_endings_follow_the_current_content() {
        for (saved, current, expected) in [
            ("a\r\nb\r", None, "a\nb\n"),
            ("a\r\nb", Some("x\ny"), "a\nb"),
            ("a\nb\r\n", Some("x\r\ny\r\n"), "a\r\nb\r\n"),
            ("a\r\nb", Some("x\r\ny\n"), "a\nb"),
            ("a\r\nb", Some("x"), "a\nb"),
            ("a\r\nb\n", Some("a\r\nb\n"), "a\r\nb\n"),
        ] {
            assert_eq!(match_line_endings(saved, current), expected, "{saved:?} {current:?}");
        }
    }

    #[test]
    fn error_omits_flag_that_command_lacks() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"caf\xe9").unwrap();
        let error = format!("{:#}", read_unicode(file.path()).unwrap_err());
        assert_eq!(error, label(file.path()) + ": not valid UTF-8: save the file as UTF-8");
    }
}
