//! The long poll wire format: parses `Listening-Configs` into lines of fields, and encodes changed
//! keys.
//!
//! This module handles syntax only; `v1/listen.rs` interprets the fields. It depends only on
//! `pairs`, so that the fuzz targets can include it.

use std::borrow::Cow;

use crate::text::pairs::{decode, encode};

/// The field separator.
const WORD: char = '\u{2}';
/// The line terminator.
const LINE: char = '\u{1}';

/// One line of `Listening-Configs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListenLine<'a> {
    /// The first field.
    pub(crate) data_id: &'a str,
    /// The second field.
    pub(crate) group: &'a str,
    /// The third field: the MD5 of the client's content, empty if it has none.
    pub(crate) md5: &'a str,
    /// The fourth field, empty if missing.
    pub(crate) tenant: &'a str,
}

/// A line as the parameter check reads it. Only the first two fields are required.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CheckedLine<'a> {
    /// The first field.
    pub(crate) data_id: &'a str,
    /// The second field.
    pub(crate) group: &'a str,
    /// The fourth field, if there are exactly four.
    pub(crate) tenant: Option<&'a str>,
}

/// The `Listening-Configs` value is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InvalidProbe;

/// Decodes the parameter a second time, after form decoding. Clients encode it once or twice.
///
/// # Errors
/// [`InvalidProbe`] if it is not valid percent-encoded UTF-8.
pub(crate) fn decode_again(parameter: &str) -> Result<Cow<'_, str>, InvalidProbe> {
    decode(parameter.as_bytes()).map_err(|_| InvalidProbe)
}

/// Splits lines like Nacos's parameter check, which ignores trailing empty parts and includes an
/// unterminated line. Returns an iterator, because a large value may have millions of lines.
pub(crate) fn checked_lines(
    text: &str,
) -> impl Iterator<Item = Result<CheckedLine<'_>, InvalidProbe>> {
    let text = text.trim_end_matches(LINE);
    let pieces = (!text.is_empty()).then(|| text.split(LINE));
    pieces.into_iter().flatten().map(checked_line)
}

fn checked_line(text: &str) -> Result<CheckedLine<'_>, InvalidProbe> {
    let mut words = text.trim_end_matches(WORD).split(WORD);
    let (Some(data_id), Some(group)) = (words.next(), words.next()) else {
        return Err(InvalidProbe);
    };
    let (_md5, tenant) = (words.next(), words.next());
    if words.next().is_some() {
        return Err(InvalidProbe);
    }
    Ok(CheckedLine { data_id, group, tenant })
}

/// Splits lines like Nacos's controller, which ignores any text after the last terminator.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = Result<ListenLine<'_>, InvalidProbe>> {
    let ended = text.rsplit_once(LINE).map(|(ended, _)| ended.split(LINE));
    ended.into_iter().flatten().map(line)
}

fn line(text: &str) -> Result<ListenLine<'_>, InvalidProbe> {
    let mut words = text.split(WORD);
    let (Some(data_id), Some(group), Some(md5)) = (words.next(), words.next(), words.next()) else {
        return Err(InvalidProbe);
    };
    let tenant = words.next().unwrap_or_default();
    if words.next().is_some() {
        return Err(InvalidProbe);
    }
    Ok(ListenLine { data_id, group, md5, tenant })
}

/// Appends a changed key to a response body. `tenant` is set only if the client sent one.
pub(crate) fn write_changed(data_id: &str, group: &str, tenant: Option<&str>, into: &mut String) {
    encode(data_id, into);
    into.push_str("%02");
    encode(group, into);
    if let Some(tenant) = tenant {
        into.push_str("%02");
        encode(tenant, into);
    }
    into.push_str("%01");
}

/// Entry point of the `probe` fuzz target. Checks that decoding terminates on any input and that
/// accepted lines round-trip.
#[cfg_attr(not(test), expect(dead_code, reason = "called by tests/fuzz, which includes this file"))]
pub(crate) fn fuzz_probe(bytes: &[u8]) {
    let Ok(parameter) = std::str::from_utf8(bytes) else { return };
    let Ok(text) = decode_again(parameter) else { return };
    let checked: Result<Vec<_>, _> = checked_lines(&text).collect();
    let Ok(lines) = lines(&text).collect::<Result<Vec<_>, _>>() else { return };
    let words = |line: &ListenLine<'_>| {
        let tenant =
            if line.tenant.is_empty() { String::new() } else { format!("{WORD}{}", line.tenant) };
        format!("{}{WORD}{}{WORD}{}{tenant}", line.data_id, line.group, line.md5)
    };
    let again: String = lines.iter().map(|line| format!("{}{LINE}", words(line))).collect();
    let kept: Result<Vec<_>, _> = self::lines(&again).collect();
    assert_eq!(kept.as_deref(), Ok(&*lines), "accepted lines are kept");
    if let Ok(checked) = checked {
        assert!(
            checked.len() + 1 >= lines.len() || text.contains("\u{1}\u{1}"),
            "no line escapes the check"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn seen(text: &str) -> String {
        text.replace("^1", "\u{1}").replace("^2", "\u{2}")
    }

    fn check(text: &str, want: Result<&[(&str, &str, &str, &str)], InvalidProbe>) {
        let text = seen(text);
        let words = |ListenLine { data_id, group, md5, tenant }| (data_id, group, md5, tenant);
        let got: Result<Vec<_>, _> = lines(&text).map(|line| line.map(words)).collect();
        assert_eq!(got, want.map(<[_]>::to_vec), "{text:?}");
    }

    #[test]
    fn lines_as_in_the_table_of_the_reference() {
        check("d^2g^2m^1", Ok(&[("d", "g", "m", "")]));
        check("d^2g^2m^2^1", Ok(&[("d", "g", "m", "")]));
        check("d^2g^2^1", Ok(&[("d", "g", "", "")]));
        check("d^2g^2^2^1", Ok(&[("d", "g", "", "")]));
        check("d^2g^2m^2public^1", Ok(&[("d", "g", "m", "public")]));
        check("d^2g^2m", Ok(&[]));
        check("d^2g^2m^1e^2g^2n^2t^1rest", Ok(&[("d", "g", "m", ""), ("e", "g", "n", "t")]));
        for wrong in ["d^2g^1", "d^1", "^1", "d^2g^2m^2t^2x^1", "d^2g^2m^1^1"] {
            check(wrong, Err(InvalidProbe));
        }
    }

    #[test]
    fn the_check_sees_other_lines_than_the_controller() {
        let plain = |tenant| CheckedLine { data_id: "d", group: "g", tenant };
        let refused = || Err(InvalidProbe);
        for (text, want) in [
            ("d^2g^1", Ok(vec![plain(None)])),
            ("d^2g^2m^2^1", Ok(vec![plain(None)])),
            ("d^2g^2^2t^1^1", Ok(vec![plain(Some("t"))])),
            ("d^2g^2m", Ok(vec![plain(None)])),
            ("^1", Ok(vec![])),
            ("d^1", refused()),
            ("d", refused()),
            ("^1d^2g^2m^1", refused()),
            ("d^2^2^1", refused()),
            ("d^2g^2m^2t^2x^1", refused()),
        ] {
            let text = seen(text);
            let got: Result<Vec<_>, _> = checked_lines(&text).collect();
            assert_eq!(got, want, "{text:?}");
        }
    }

    #[test]
    fn encoded_once_or_twice_is_the_same() {
        for parameter in ["d\u{2}g\u{2}m\u{1}", "d%02g%02m%01"] {
            assert_eq!(decode_again(parameter).as_deref(), Ok("d\u{2}g\u{2}m\u{1}"));
        }
        assert_eq!(decode_again("100%"), Err(InvalidProbe));
    }

    #[test]
    fn changed_keys_are_encoded() {
        let mut text = String::new();
        write_changed("example", "DEFAULT_GROUP", None, &mut text);
        write_changed("a:b", "G", Some("dev"), &mut text);
        assert_eq!(text, "example%02DEFAULT_GROUP%01a%3Ab%02G%02dev%01");
    }

    proptest! {
        #[test]
        fn any_text_is_survived(text in "([a-c%+]|\u{1}|\u{2}){0,24}") {
            fuzz_probe(text.as_bytes());
        }
    }
}
