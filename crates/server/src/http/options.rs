//! Request options shared by all API versions: Nacos's gray release and compare-and-swap headers,
//! and Quorate's extensions for read consistency, dry runs and waiting for listeners.

use std::borrow::Cow;
use std::time::Duration;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use quorate_core::command::{Describe, ExpectedMd5};
use quorate_core::content::ContentType;
use quorate_core::content::Md5;
use quorate_core::kind::gray::Rule;
use quorate_core::time::Revision;

use crate::operations::config::{self, Freshness};
use crate::operations::listeners::{ListenerShare, Reached, Wait};
use crate::text::pairs::{Malformed, Pairs};

static BETA_IPS: HeaderName = HeaderName::from_static("betaips");
static CAS_MD5: HeaderName = HeaderName::from_static("casmd5");
static LISTENERS: HeaderName = HeaderName::from_static("quorate-listeners");
static REACHED: HeaderName = HeaderName::from_static("quorate-listeners-reached");
static SILENT: HeaderName = HeaderName::from_static("quorate-nodes-silent");

/// Default and maximum time that a publish waits for listeners, in milliseconds.
pub(crate) const WAIT_MS: (u64, u64) = (5000, 60_000);

/// Error for `dry-run=true` on other writes. Ignoring the option would make a change that the
/// caller did not want.
pub(crate) const NO_DRY_RUN: &str =
    "dry-run is supported only for publishing a single config; nothing was changed";

/// Parses the read consistency options `consistency` and `min-revision`.
pub(crate) fn freshness(pairs: &Pairs<'_>) -> Result<Freshness, InvalidOption> {
    let linearizable = match pairs.first("consistency")?.as_deref() {
        None | Some("local") => false,
        Some("linearizable") => true,
        Some(other) => {
            let text = format!("invalid consistency {other:?}: expected local or linearizable");
            return Err(InvalidOption::Value(text));
        }
    };
    let at_least = match pairs.first("min-revision")? {
        None => None,
        Some(text) => match text.parse() {
            Ok(revision) => Some(Revision(revision)),
            Err(_) => {
                return Err(InvalidOption::Value(format!(
                    "invalid min-revision {text:?}: expected a revision number"
                )));
            }
        },
    };
    Ok(match (linearizable, at_least) {
        (false, None) => Freshness::Local,
        (true, None) => Freshness::Linearizable,
        (false, Some(revision)) => Freshness::AtLeast(revision),
        (true, Some(revision)) => Freshness::LinearizableAtLeast(revision),
    })
}

/// Returns whether `dry-run` is present with any value other than `false`.
pub(crate) fn is_dry_run(pairs: &Pairs<'_>) -> Result<bool, Malformed> {
    let said = pairs.first("dry-run")?;
    Ok(said.is_some_and(|said| said.trim() != "false"))
}

/// The options of a publish request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Options {
    /// `wait-for-listeners=all|N%`, `wait-timeout-ms`
    pub(crate) wait: Option<Wait>,
    /// `dry-run=true`
    pub(crate) is_dry_run: bool,
}

/// An error in parsing an option.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum InvalidOption {
    Malformed(Malformed),
    Value(String),
}

impl From<Malformed> for InvalidOption {
    fn from(malformed: Malformed) -> Self {
        Self::Malformed(malformed)
    }
}

impl Options {
    pub(crate) fn read(pairs: &Pairs<'_>) -> Result<Self, InvalidOption> {
        let wrong = |name: &str, value: &str, expected: &str| {
            InvalidOption::Value(format!("invalid {name} {value:?}: expected {expected}"))
        };
        let wait = match pairs.first("wait-for-listeners")? {
            None => None,
            Some(text) => {
                let share = ListenerShare::parse(text.trim());
                let expected = "all or a percentage such as 50%";
                let share = share.ok_or_else(|| wrong("wait-for-listeners", &text, expected))?;
                let (default, most) = WAIT_MS;
                let at_most = match pairs.first("wait-timeout-ms")? {
                    None => default,
                    Some(text) => {
                        let number = text.trim().parse().ok().filter(|ms| (1..=most).contains(ms));
                        number.ok_or_else(|| {
                            wrong("wait-timeout-ms", &text, &format!("1 to {most}"))
                        })?
                    }
                };
                Some(Wait { share, at_most: Duration::from_millis(at_most) })
            }
        };
        let is_dry_run = match pairs.first("dry-run")?.as_deref().map(str::trim) {
            None | Some("false") => false,
            Some("true") => true,
            Some(other) => return Err(wrong("dry-run", other, "true or false")),
        };
        Ok(Self { wait, is_dry_run })
    }
}

/// Returns the gray release rule of a publish, if any, and its expected MD5.
///
/// A header that is not valid UTF-8 is decoded lossily instead of ignored, because the client meant
/// to restrict the publish.
pub(crate) fn conditions(
    headers: &HeaderMap,
    tag: Option<&str>,
) -> (Option<Rule>, Option<ExpectedMd5>) {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let expected = text(&CAS_MD5)
        .filter(|md5| !md5.trim().is_empty())
        .map(|md5| Md5::parse(&md5).map_or(ExpectedMd5::NeverEqual, ExpectedMd5::Digest));
    (config::rule(text(&BETA_IPS).as_deref(), tag), expected)
}

/// Adds response headers with the number of listeners and how many of them received the change.
pub(crate) fn tell(headers: &mut HeaderMap, reached: Option<Reached>) {
    if let Some(Reached { total, reached, silent_nodes }) = reached {
        headers.insert(&LISTENERS, HeaderValue::from(total));
        headers.insert(&REACHED, HeaderValue::from(reached));
        if silent_nodes > 0 {
            headers.insert(&SILENT, HeaderValue::from(silent_nodes));
        }
    }
}

/// Reads the content type and metadata of a publish. `tags` is the name of the tags parameter,
/// which differs between v1 and later versions.
///
/// # Errors
/// Fails if a parameter cannot be decoded.
pub(crate) fn describe(
    pairs: &Pairs<'_>,
    tags: &str,
) -> Result<(ContentType, Describe), Malformed> {
    let text = |name: &str| {
        if name == tags { pairs.list(name) } else { Ok(pairs.first(name)?.map(Cow::into_owned)) }
    };
    let (content_type, describe) = config::read_described(tags, text)?;
    Ok((content_type.unwrap_or_default(), describe))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::pairs::Form;

    #[test]
    fn options_are_read_or_refused() {
        let read = |query| Options::read(&Pairs::parse(query, Form::None).unwrap());
        let wait = |text, ms| {
            Some(Wait {
                share: ListenerShare::parse(text).unwrap(),
                at_most: Duration::from_millis(ms),
            })
        };
        for (query, want) in [
            ("", Options::default()),
            ("dry-run=true", Options { wait: None, is_dry_run: true }),
            ("wait-for-listeners=all", Options { wait: wait("100%", 5000), is_dry_run: false }),
            (
                "wait-for-listeners=50%25&wait-timeout-ms=60000&dry-run=false",
                Options { wait: wait("50%", 60_000), is_dry_run: false },
            ),
        ] {
            assert_eq!(read(query), Ok(want), "{query}");
        }
        for query in [
            "dry-run=yes",
            "wait-for-listeners=",
            "wait-for-listeners=0%25",
            "wait-for-listeners=101%25",
            "wait-for-listeners=3",
            "wait-for-listeners=all&wait-timeout-ms=0",
            "wait-for-listeners=all&wait-timeout-ms=60001",
        ] {
            assert!(matches!(read(query), Err(InvalidOption::Value(_))), "{query}");
        }
    }
}
