//! The long poll wire format: parses `Listening-Configs` into lines of fields, and encodes changed
//! keys.
//!
//! This module handles syntax only; `v1/listen/form.rs` interprets the fields.

use std::borrow::Cow;

use crate::codec::form::{decode, encode};

/// Separates the fields (data ID, group, MD5, namespace) of a `Listening-Configs` line.
const FIELD_SEPARATOR: char = '\u{2}';
/// Ends each line of `Listening-Configs`.
const LINE_TERMINATOR: char = '\u{1}';

/// One line of `Listening-Configs`: a config that the client listens to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListenLine<'a> {
    /// The config's data ID, from the first field.
    pub(crate) data_id: &'a str,
    /// The config's group, from the second field.
    pub(crate) group: &'a str,
    /// The third field: the MD5 of the client's content, empty if it has none.
    pub(crate) md5: &'a str,
    /// The config's namespace, from the fourth field. Empty if the line has none.
    pub(crate) tenant: &'a str,
}

/// A `Listening-Configs` line as it is read for validation, where only the data ID and group are
/// required.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CheckedLine<'a> {
    /// The config's data ID, from the first field.
    pub(crate) data_id: &'a str,
    /// The config's group, from the second field.
    pub(crate) group: &'a str,
    /// The config's namespace, from the fourth field. `None` unless there are exactly four fields.
    pub(crate) tenant: Option<&'a str>,
}

/// The `Listening-Configs` value is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InvalidListeningConfigs;

/// Percent-decodes `Listening-Configs` again after form decoding, because some clients encode it
/// twice.
///
/// # Errors
/// [`InvalidListeningConfigs`] if it is not valid percent-encoded UTF-8.
pub(crate) fn decode_again(parameter: &str) -> Result<Cow<'_, str>, InvalidListeningConfigs> {
    decode(parameter.as_bytes()).map_err(|_| InvalidListeningConfigs)
}

/// Splits `Listening-Configs` into lines for validation. Like Nacos, it ignores trailing empty
/// lines and fields, and includes an unterminated line. Returns an iterator, because a large value
/// may have millions of lines.
pub(crate) fn checked_lines(
    text: &str,
) -> impl Iterator<Item = Result<CheckedLine<'_>, InvalidListeningConfigs>> {
    let text = text.trim_end_matches(LINE_TERMINATOR);
    let pieces = (!text.is_empty()).then(|| text.split(LINE_TERMINATOR));
    pieces.into_iter().flatten().map(checked_line)
}

fn checked_line(text: &str) -> Result<CheckedLine<'_>, InvalidListeningConfigs> {
    let mut fields = text.trim_end_matches(FIELD_SEPARATOR).split(FIELD_SEPARATOR);
    let (Some(data_id), Some(group)) = (fields.next(), fields.next()) else {
        return Err(InvalidListeningConfigs);
    };
    let _md5 = fields.next();
    let tenant = fields.next();
    if fields.next().is_some() {
        return Err(InvalidListeningConfigs);
    }
    Ok(CheckedLine { data_id, group, tenant })
}

/// Splits `Listening-Configs` into the lines to listen to. Like Nacos, it ignores any text after
/// the last line terminator.
pub(crate) fn lines(
    text: &str,
) -> impl Iterator<Item = Result<ListenLine<'_>, InvalidListeningConfigs>> {
    let ended = text.rsplit_once(LINE_TERMINATOR).map(|(ended, _)| ended.split(LINE_TERMINATOR));
    ended.into_iter().flatten().map(line)
}

fn line(text: &str) -> Result<ListenLine<'_>, InvalidListeningConfigs> {
    let mut fields = text.split(FIELD_SEPARATOR);
    let (Some(data_id), Some(group), Some(md5)) = (fields.next(), fields.next(), fields.next())
    else {
        return Err(InvalidListeningConfigs);
    };
    let tenant = fields.next().unwrap_or_default();
    if fields.next().is_some() {
        return Err(InvalidListeningConfigs);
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

/// Entry point of the `listening_configs` fuzz target. Checks that decoding terminates on any input
/// and that accepted lines round-trip.
pub fn fuzz_listening_configs(bytes: &[u8]) {
    let Ok(parameter) = std::str::from_utf8(bytes) else { return };
    let Ok(text) = decode_again(parameter) else { return };
    let checked: Result<Vec<_>, _> = checked_lines(&text).collect();
    let Ok(lines) = lines(&text).collect::<Result<Vec<_>, _>>() else { return };
    let fields = |line: &ListenLine<'_>| {
        let tenant = if line.tenant.is_empty() {
            String::new()
        } else {
            format!("{FIELD_SEPARATOR}{}", line.tenant)
        };
        format!(
            "{}{FIELD_SEPARATOR}{}{FIELD_SEPARATOR}{}{tenant}",
            line.data_id, line.group, line.md5
        )
    };
    let again: String =
        lines.iter().map(|line| format!("{}{LINE_TERMINATOR}", fields(line))).collect();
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

    fn unescape(text: &str) -> String {
        text.replace("^1", "\u{1}").replace("^2", "\u{2}")
    }

    fn check(text: &str, expected: Result<&[(&str, &str, &str, &str)], InvalidListeningConfigs>) {
        let text = unescape(text);
        let fields = |ListenLine { data_id, group, md5, tenant }| (data_id, group, md5, tenant);
        let actual: Result<Vec<_>, _> = lines(&text).map(|line| line.map(fields)).collect();
        assert_eq!(actual, expected.map(<[_]>::to_vec), "{text:?}");
    }

    #[test]
    fn lines_are_split_like_nacos() {
        check("d^2g^2m^1", Ok(&[("d", "g", "m", "")]));
        check("d^2g^2m^2^1", Ok(&[("d", "g", "m", "")]));
        check("d^2g^2^1", Ok(&[("d", "g", "", "")]));
        check("d^2g^2^2^1", Ok(&[("d", "g", "", "")]));
        check("d^2g^2m^2public^1", Ok(&[("d", "g", "m", "public")]));
        check("d^2g^2m", Ok(&[]));
        check("d^2g^2m^1e^2g^2n^2t^1rest", Ok(&[("d", "g", "m", ""), ("e", "g", "n", "t")]));
        for invalid in ["d^2g^1", "d^1", "^1", "d^2g^2m^2t^2x^1", "d^2g^2m^1^1"] {
            check(invalid, Err(InvalidListeningConfigs));
        }
    }

    #[test]
    fn parameter_check_splits_lines_differently() {
        let plain = |tenant| CheckedLine { data_id: "d", group: "g", tenant };
        let rejection = || Err(InvalidListeningConfigs);
        for (text, expected) in [
            ("d^2g^1", Ok(vec![plain(None)])),
            ("d^2g^2m^2^1", Ok(vec![plain(None)])),
            ("d^2g^2^2t^1^1", Ok(vec![plain(Some("t"))])),
            ("d^2g^2m", Ok(vec![plain(None)])),
            ("^1", Ok(vec![])),
            ("d^1", rejection()),
            ("d", rejection()),
            ("^1d^2g^2m^1", rejection()),
            ("d^2^2^1", rejection()),
            ("d^2g^2m^2t^2x^1", rejection()),
        ] {
            let text = unescape(text);
            let actual: Result<Vec<_>, _> = checked_lines(&text).collect();
            assert_eq!(actual, expected, "{text:?}");
        }
    }

    #[test]
    fn single_and_double_encoding_are_equivalent() {
        for parameter in ["d\u{2}g\u{2}m\u{1}", "d%02g%02m%01"] {
            assert_eq!(decode_again(parameter).as_deref(), Ok("d\u{2}g\u{2}m\u{1}"));
        }
        assert_eq!(decode_again("100%"), Err(InvalidListeningConfigs));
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
        fn arbitrary_input_does_not_panic(text in "([a-c%+]|\u{1}|\u{2}){0,24}") {
            fuzz_listening_configs(text.as_bytes());
        }
    }
}
