//! Request options shared by all API versions: Nacos's gray release and compare-and-swap headers,
//! and Quorate's extensions for read consistency, dry runs and waiting for listeners.

use std::borrow::Cow;
use std::time::Duration;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use quorate_core::command::{ConfigMetadata, ExpectedMd5};
use quorate_core::content::{ContentType, Md5};
use quorate_core::model::gray::GrayRule;
use quorate_core::time::Revision;

use crate::api::http::request::precheck;
use crate::auth::Caller;
use crate::codec::excerpt::excerpt;
use crate::codec::form::{FormError, FormParams};
use crate::domain::config::listeners::{DeliveryReport, ListenerPercent, Wait};
use crate::domain::config::{self, Consistency};

static BETA_IPS: HeaderName = HeaderName::from_static("betaips");
static CAS_MD5: HeaderName = HeaderName::from_static("casmd5");
static LISTENERS: HeaderName = HeaderName::from_static("quorate-listeners");
static REACHED: HeaderName = HeaderName::from_static("quorate-listeners-reached");
static HELD_BACK: HeaderName = HeaderName::from_static("quorate-listeners-held-back");
static UNREACHABLE_NODES: HeaderName = HeaderName::from_static("quorate-nodes-silent");

/// Default and maximum time that a publish waits for listeners, in milliseconds.
pub(crate) const WAIT_MS: (u64, u64) = (5000, 60_000);

/// Error message for `dry-run=true` on a write that does not support it. Ignoring the option would
/// make a change that the caller did not want.
pub(crate) const NO_DRY_RUN: &str =
    "dry-run is supported only for publishing a single config; nothing was changed";

/// The parameters of a publish, in any API version.
const PUBLISH_PARAMETERS: &str = "accessToken appName casMd5 config_tags configTags dataId desc \
    dry-run effect encryptedDataKey group groupName namespace namespaceId note password schema \
    src_user srcUser tag tenant type use username wait-for-listeners wait-timeout-ms";

/// Parses the read consistency options `consistency` and `min-revision`.
pub(crate) fn freshness(params: &FormParams<'_>) -> Result<Consistency, InvalidOption> {
    let linearizable = match params.first("consistency")?.as_deref() {
        None | Some("local") => false,
        Some("linearizable") => true,
        Some(other) => {
            let text = format!(
                "invalid consistency {other:?}: expected local or linearizable",
                other = excerpt(&other)
            );
            return Err(InvalidOption::Value(text));
        }
    };
    let at_least = match params.first("min-revision")? {
        None => None,
        Some(text) => match text.parse() {
            Ok(revision) => Some(Revision(revision)),
            Err(_) => {
                return Err(InvalidOption::Value(format!(
                    "invalid min-revision {text:?}: expected a revision number",
                    text = excerpt(&text)
                )));
            }
        },
    };
    Ok(match (linearizable, at_least) {
        (false, None) => Consistency::Local,
        (true, None) => Consistency::Linearizable,
        (false, Some(revision)) => Consistency::AtLeast(revision),
        (true, Some(revision)) => Consistency::LinearizableAtLeast(revision),
    })
}

/// Returns whether `dry-run` is present with any value other than `false`.
pub(crate) fn is_dry_run(params: &FormParams<'_>) -> Result<bool, FormError> {
    let value = params.first("dry-run")?;
    Ok(value.is_some_and(|value| value.trim() != "false"))
}

/// Returns the caller that authorizes a publish with these parameters, which may ask for a dry run.
pub(crate) fn publisher<'a>(
    caller: &'a Caller,
    headers: &HeaderMap,
    params: &FormParams<'_>,
) -> Cow<'a, Caller> {
    if is_dry_run(params) == Ok(true) {
        Cow::Owned(precheck::dry_run_caller(caller, headers))
    } else {
        Cow::Borrowed(caller)
    }
}

/// The options of a publish request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PublishOptions {
    /// The share of listeners that must receive the change before the response, and the timeout.
    /// Set by the request parameters `wait-for-listeners` and `wait-timeout-ms`.
    pub(crate) wait: Option<Wait>,
    /// Whether to check the publish without storing it. Set by the request parameter
    /// `dry-run=true`.
    pub(crate) is_dry_run: bool,
}

/// An error in parsing an option.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum InvalidOption {
    Malformed(FormError),
    Value(String),
}

impl From<FormError> for InvalidOption {
    fn from(malformed: FormError) -> Self {
        Self::Malformed(malformed)
    }
}

impl PublishOptions {
    pub(crate) fn read(params: &FormParams<'_>) -> Result<Self, InvalidOption> {
        let is_known = |name: &str| PUBLISH_PARAMETERS.split(' ').any(|it| it == name);
        if params.is_cut_off("content", &["desc", "effect", "note", "schema", "use"], is_known) {
            let text = "the content is cut off at an unencoded ampersand: URL-encode it, for \
                        example with curl --data-urlencode content@FILE";
            return Err(InvalidOption::Value(text.to_owned()));
        }
        let invalid = |name: &str, value: &str, expected: &str| {
            InvalidOption::Value(format!(
                "invalid {name} {value:?}: expected {expected}",
                value = excerpt(&value)
            ))
        };
        let wait = match params.first("wait-for-listeners")? {
            None => None,
            Some(text) => {
                let percent = ListenerPercent::parse(text.trim());
                let expected = "all or a percentage such as 50%";
                let percent =
                    percent.ok_or_else(|| invalid("wait-for-listeners", &text, expected))?;
                let (default, max) = WAIT_MS;
                let at_most = match params.first("wait-timeout-ms")? {
                    None => default,
                    Some(text) => {
                        let number = text.trim().parse().ok().filter(|ms| (1..=max).contains(ms));
                        number.ok_or_else(|| {
                            invalid("wait-timeout-ms", &text, &format!("1 to {max}"))
                        })?
                    }
                };
                Some(Wait { percent, timeout: Duration::from_millis(at_most) })
            }
        };
        let is_dry_run = match params.first("dry-run")?.as_deref().map(str::trim) {
            None | Some("false") => false,
            Some("true") => true,
            Some(other) => return Err(invalid("dry-run", other, "true or false")),
        };
        Ok(Self { wait, is_dry_run })
    }
}

/// Returns the gray release rule of a publish, if any, and its expected MD5: the first `casMd5` that
/// is not blank, from the header, the query or the form.
///
/// A `betaIps` or `casMd5` header that is not valid UTF-8 is decoded lossily instead of ignored,
/// because the client meant to restrict the publish.
///
/// # Errors
/// Fails if the `casMd5` parameter cannot be decoded.
pub(crate) fn conditions(
    headers: &HeaderMap,
    params: &FormParams<'_>,
    tag: Option<&str>,
) -> Result<(Option<GrayRule>, Option<ExpectedMd5>), FormError> {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let is_given = |md5: &Cow<'_, str>| !md5.trim().is_empty();
    let sent = match text(&CAS_MD5).filter(is_given) {
        Some(md5) => Some(md5),
        None => params.all("casMd5").find(|it| it.as_ref().map_or(true, is_given)).transpose()?,
    };
    let expected =
        sent.map(|md5| Md5::parse(md5.trim()).map_or(ExpectedMd5::NeverEqual, ExpectedMd5::Digest));
    Ok((config::rule(text(&BETA_IPS).as_deref(), tag), expected))
}

/// Adds response headers with the number of listeners and how many of them received the change.
pub(crate) fn add_delivery_headers(headers: &mut HeaderMap, reached: Option<&DeliveryReport>) {
    if let Some(&DeliveryReport {
        total,
        reached,
        silent_nodes: unreachable_nodes,
        held_back,
        ..
    }) = reached
    {
        headers.insert(&LISTENERS, HeaderValue::from(total));
        headers.insert(&REACHED, HeaderValue::from(reached));
        if held_back > 0 {
            headers.insert(&HELD_BACK, HeaderValue::from(held_back));
        }
        if unreachable_nodes > 0 {
            headers.insert(&UNREACHABLE_NODES, HeaderValue::from(unreachable_nodes));
        }
    }
}

/// Reads the content type and metadata of a publish. `tags` is the name of the tags parameter,
/// which differs between v1 and later versions.
///
/// # Errors
/// Fails if a parameter cannot be decoded.
pub(crate) fn read_metadata(
    params: &FormParams<'_>,
    tags: &str,
) -> Result<(ContentType, ConfigMetadata), FormError> {
    let text = |name: &str| {
        if name == tags { params.list(name) } else { Ok(params.first(name)?.map(Cow::into_owned)) }
    };
    let (content_type, metadata) = config::read_metadata(tags, text)?;
    Ok((content_type.unwrap_or_default(), metadata))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::form::Form;

    #[test]
    fn options_are_parsed_or_rejected() {
        let read = |query| PublishOptions::read(&FormParams::parse(query, Form::None).unwrap());
        let wait = |text, ms| {
            Some(Wait {
                percent: ListenerPercent::parse(text).unwrap(),
                timeout: Duration::from_millis(ms),
            })
        };
        for (query, expected) in [
            ("", PublishOptions::default()),
            ("dry-run=true", PublishOptions { wait: None, is_dry_run: true }),
            (
                "wait-for-listeners=all",
                PublishOptions { wait: wait("100%", 5000), is_dry_run: false },
            ),
            (
                "wait-for-listeners=50%25&wait-timeout-ms=60000&dry-run=false",
                PublishOptions { wait: wait("50%", 60_000), is_dry_run: false },
            ),
        ] {
            assert_eq!(read(query), Ok(expected), "{query}");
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
