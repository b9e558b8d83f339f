//! Reads and decodes text files and standard input.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use encoding_rs::{Encoding, UTF_8};
use quorate::codec::text_encoding::{self, Nul, decode_unicode};
use quorate_core::content::MAX_CONTENT_UNITS;

use super::encoding_evidence::{self, EncodingEvidence};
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
    decode(&read_file(path)?, encoding).with_context(|| label(path))
}

/// Like [`read`], for a file whose encoding no flag selects.
pub(crate) fn read_unicode(path: &Path) -> Result<String> {
    decode_unicode(&read_file(path)?).with_context(|| label(path))
}

/// Reads the content of one configuration from a file or standard input.
///
/// # Errors
/// As [`read`], with the server's limit on the size of a configuration.
pub(crate) fn read_content(path: &Path, encoding: Option<&str>) -> Result<String> {
    read_content_with(path, &|bytes| decode(bytes, encoding))
}

/// Like [`read_content`], for a file whose encoding no flag selects.
pub(crate) fn read_unicode_content(path: &Path) -> Result<String> {
    read_content_with(path, &|bytes| Ok(decode_unicode(bytes)?))
}

fn read_content_with(path: &Path, decode: &dyn Fn(&[u8]) -> Result<String>) -> Result<String> {
    let limit = format!("the limit for a configuration is {MAX_CONTENT_UNITS} characters");
    let bytes = read_limited(path, MAX_CONTENT_FILE_BYTES, &limit)?;
    let content = decode(&bytes).with_context(|| label(path))?;
    if content.len() > MAX_CONTENT_UNITS {
        // Count CRLF as one character, because it may be converted to LF before publishing.
        let length = content.encode_utf16().count() - content.matches("\r\n").count();
        if length > MAX_CONTENT_UNITS {
            bail!("{} is too large ({length} characters): {limit}", label(path));
        }
    }
    Ok(content)
}

fn read_file(path: &Path) -> Result<Vec<u8>> {
    read_limited(path, MAX_FILE_BYTES, &format!("the limit is {MAX_FILE_BYTES} bytes"))
}

/// Reads up to `max_bytes`. `limit` describes the limit in the error message.
fn read_limited(path: &Path, max_bytes: u64, limit: &str) -> Result<Vec<u8>> {
    let label = label(path);
    read_bytes(path, max_bytes).map_err(|error| match error {
        ReadError::Io(error) => anyhow!("cannot read {label}: {error}"),
        ReadError::TooLarge(_) | ReadError::StreamTooLarge(_) => {
            anyhow!("{label} {error}: {limit}")
        }
    })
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

/// Decodes a file of a command that has `--encoding`. `name` is the value of that flag.
pub(crate) fn decode(bytes: &[u8], name: Option<&str>) -> Result<String> {
    let encoding = name.map_or(Ok(UTF_8), parse_encoding)?;
    match text_encoding::decode(bytes, encoding, Nul::Rejected) {
        Ok(text) => Ok(text.into_owned()),
        // The flag does not override a byte order mark.
        Err(error) if Encoding::for_bom(bytes).is_some() => Err(error.into()),
        Err(error) => bail!("{error}, or pass its encoding with --encoding"),
    }
}

fn parse_encoding(name: &str) -> Result<&'static Encoding> {
    // `latin-1` is a common spelling but not a WHATWG label.
    let label = name.to_ascii_lowercase().replace("latin-", "latin");
    Encoding::for_label_no_replacement(label.as_bytes()).with_context(|| {
        format!("unknown encoding {name:?}: use a name such as gbk, latin1 or utf-16le")
    })
}

/// Decodes a file of a directory that may mix UTF-8 files with files in the encoding `name`.
///
/// # Errors
/// The file is valid in neither encoding, or is valid in both and could be meant as either.
pub(crate) fn decode_one_of_many(bytes: &[u8], name: Option<&str>) -> Result<String> {
    let Some(label) = name else { return decode(bytes, None) };
    let encoding = parse_encoding(label)?;
    let (unicode, other) = match (decode(bytes, None), decode(bytes, name)) {
        (Ok(unicode), Ok(other)) if unicode != other => (unicode, other),
        (Ok(text), _) | (_, Ok(text)) => return Ok(text),
        (Err(_), Err(error)) => return Err(error),
    };
    match encoding_evidence::weigh(&unicode, encoding) {
        EncodingEvidence::Utf8 => Ok(unicode),
        EncodingEvidence::Other => Ok(other),
        EncodingEvidence::Unclear => {
            let line = 1 + unicode.lines().take_while(|it| it.is_ascii()).count();
            bail!(
                "line {line} is valid as both UTF-8 and {}, with different text: save the file as \
                 UTF-8 with a byte order mark",
                encoding.name()
            )
        }
    }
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
    fn encoding_flag_accepts_common_names() {
        assert_eq!(decode(b"\xb2\xe2", Some("GBK")).unwrap(), "测");
        assert_eq!(decode(b"caf\xe9", Some(" Latin-1")).unwrap(), "café");
        let error = decode(b"a", Some("klingon")).unwrap_err().to_string();
        assert!(error.starts_with("unknown encoding \"klingon\""), "{error}");
    }

    #[test]
    fn encoding_flag_skips_the_unicode_files_of_a_mixed_tree() {
        for (bytes, expected) in [
            (&b"\xb2\xe2"[..], "测"),
            ("书".as_bytes(), "书"),
            ("цена".as_bytes(), "цена"),
            ("\u{feff}é".as_bytes(), "é"),
            (b"\xff\xfe\x4b\x6d", "测"),
            // This GBK text is also valid UTF-8.
            (b"os=64\xce\xbbLinux", "os=64位Linux"),
            (b"# \xcf\xb5\xcd\xb3", "# 系统"),
            (b"# \xd0\xa1\xca\xb1", "# 小时"),
        ] {
            assert_eq!(decode_one_of_many(bytes, Some("gbk")).unwrap(), expected);
        }
        assert_eq!(decode_one_of_many("café".as_bytes(), Some("latin1")).unwrap(), "café");
        assert_eq!(decode_one_of_many(b"a\0", Some("utf-16le")).unwrap(), "a");
    }

    #[test]
    fn file_that_could_be_in_either_encoding_is_rejected() {
        let unicode = ["café", "cafe\u{301}", "é é é é", "20°C", "10μs", "да"].map(str::as_bytes);
        // 目录 and 系统状态 in GBK.
        let gbk = [&b"\xc4\xbf\xc2\xbc"[..], b"\xcf\xb5\xcd\xb3\xd7\xb4\xcc\xac"];
        for text in unicode.into_iter().chain(gbk) {
            let bytes = [&b"a\n"[..], text].concat();
            let error = decode_one_of_many(&bytes, Some("gbk")).unwrap_err().to_string();
            assert!(error.starts_with("line 2 is valid as both UTF-8 and GBK"), "{error}");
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
    fn error_names_the_flag_only_if_the_command_has_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path();
        std::fs::write(path, b"caf\xe9").unwrap();
        let error = |result: Result<String>| format!("{:#}", result.unwrap_err());
        let plain = label(path) + ": line 1 is not valid UTF-8 text: save the file as UTF-8";
        let with_flag = format!("{plain}, or pass its encoding with --encoding");
        assert_eq!(error(read_unicode(path)), plain);
        assert_eq!(error(read_unicode_content(path)), plain);
        assert_eq!(error(read(path, None)), with_flag);
        assert_eq!(error(read_content(path, None)), with_flag);
        std::fs::write(path, b"\xef\xbb\xbfcaf\xe9").unwrap();
        assert_eq!(error(read(path, Some("latin1"))), plain, "the mark overrides the flag");
    }
}
