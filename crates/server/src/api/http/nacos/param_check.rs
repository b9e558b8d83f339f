//! Validates config parameters with the rules of [`crate::api::params`], and renders failures in
//! the v1 format.
//!
//! Nacos validates in two steps. The parameter check runs before every handler and responds with
//! plain text and no-cache headers. Operation validation responds with `caused: …;`.

use std::borrow::Cow;

use hyper::header::CONTENT_TYPE;
use quorate_core::key::GroupKey;

use crate::api::http::response::{EarlyResponse, check_failed, invalid, malformed};
use crate::api::params::{self, DATA_ID, GROUP, IP, NAMESPACE, ParamError, ParamRule};
use crate::codec::form::FormParams;

/// Checks the length and characters of the parameters that identify one config.
pub(crate) fn parameters(params: &FormParams<'_>) -> Result<(), EarlyResponse> {
    SOURCES.into_iter().try_for_each(|source| check_rule(params, source))
}

/// Like `parameters`, but the error response has no `Content-Type`. Nacos sets one only in v1.
pub(crate) fn parameters_untyped(params: &FormParams<'_>) -> Result<(), EarlyResponse> {
    parameters(params).map_err(untyped)
}

fn untyped(mut rejection: EarlyResponse) -> EarlyResponse {
    rejection.headers_mut().remove(CONTENT_TYPE);
    rejection
}

/// Like `parameters`, for the v3 admin and console routes. The error also lists the allowed
/// characters.
pub(crate) fn parameters_explained(params: &FormParams<'_>) -> Result<(), EarlyResponse> {
    SOURCES.into_iter().try_for_each(|(rule, names)| {
        let value = checked_value(params, names)?;
        rule.check(&value).map_err(|reason| untyped(check_failed(&reason.explained().to_string())))
    })
}

/// Checks only the namespace parameter, for a request whose data ID or group may be a pattern.
pub(crate) fn namespace(params: &FormParams<'_>) -> Result<(), EarlyResponse> {
    let [source, ..] = SOURCES;
    check_rule(params, source)
}

fn check_rule(params: &FormParams<'_>, (rule, names): ParameterRule) -> Result<(), EarlyResponse> {
    let value = checked_value(params, names)?;
    rule.check(&value).map_err(|reason| check_failed(&reason.to_string()))
}

fn checked_value<'a>(
    params: &FormParams<'a>,
    names: &[&str],
) -> Result<Cow<'a, str>, EarlyResponse> {
    let [own @ "namespaceId"] = names else {
        return params.first_non_blank(names).map_err(malformed);
    };
    Ok(params
        .namespace(own)
        .map_err(malformed)?
        .filter(|it| !it.trim().is_empty())
        .unwrap_or_default())
}

/// A validation rule and the alternative names of its parameter. The first name that has a
/// non-blank value is checked.
type ParameterRule = (&'static ParamRule, &'static [&'static str]);

const SOURCES: [ParameterRule; 4] = [
    (&NAMESPACE, &["namespaceId"]),
    (&DATA_ID, &["dataId"]),
    (&GROUP, &["groupName", "group"]),
    (&IP, &["ip"]),
];

/// Checks the length and characters of the names in one `Listening-Configs` line of a long poll.
pub(crate) fn listen_line(data_id: &str, group: &str, tenant: &str) -> Result<(), EarlyResponse> {
    params::check_key_parts(tenant, data_id, group)
        .map_err(|reason| check_failed(&reason.to_string()))
}

/// Validates a namespace, data ID and group, in that order, and builds the config key.
pub(crate) fn key(tenant: &str, data_id: &str, group: &str) -> Result<GroupKey, EarlyResponse> {
    params::key(tenant, data_id, group).map_err(|reason| invalid(&reason.to_string()))
}

/// Validates that the content is not blank and not too large.
pub(crate) fn content(content: &str) -> Result<(), EarlyResponse> {
    params::content(content).map_err(|reason| invalid(&reason.to_string()))
}

/// An optional string, `None` if blank.
type Filled<'a> = Option<Cow<'a, str>>;

/// Validates the tag of a gray release.
pub(crate) fn tag(tag: Filled<'_>) -> Result<Filled<'_>, EarlyResponse> {
    filled(tag, params::tag)
}

/// Validates the name of a gray release.
pub(crate) fn gray_name(name: Filled<'_>) -> Result<Filled<'_>, EarlyResponse> {
    filled(name, params::gray_name)
}

fn filled(
    text: Filled<'_>,
    check: fn(&str) -> Result<(), ParamError>,
) -> Result<Filled<'_>, EarlyResponse> {
    let text = text.filter(|text| !text.trim().is_empty());
    text.as_deref().map_or(Ok(()), check).map_err(|reason| invalid(&reason.to_string()))?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use quorate_core::content::MAX_CONTENT_UNITS;

    use super::*;
    use crate::api::http::response::tests::response_parts;
    use crate::api::params::is_longer;
    use crate::codec::form::Form;

    fn error_body<T>(result: Result<T, EarlyResponse>) -> String {
        result.err().map_or_else(String::new, |error_body| response_parts(*error_body).2)
    }

    #[test]
    fn parameter_check_returns_nacos_messages() {
        let long = |length| "x".repeat(length);
        for (query, expected) in [
            (
                "dataId=a%20b".to_owned(),
                "Param 'dataId' is illegal, illegal characters should not appear in the param.\r\n",
            ),
            (
                format!("dataId={}", long(257)),
                "Param 'dataId' is illegal, the param length should not exceed 256.\r\n",
            ),
            (format!("dataId={}", long(256)), ""),
            (
                format!("group={}", long(129)),
                "Param 'group' is illegal, the param length should not exceed 128.\r\n",
            ),
            (
                format!("tenant={}", long(65)),
                "Param 'namespaceId/tenant' is illegal, the param length should not exceed 64.\r\n",
            ),
            (
                "tenant=a.b&dataId=$".to_owned(),
                "Param 'namespaceId/tenant' is illegal, illegal characters should not appear in the param.\r\n",
            ),
            (
                "namespaceId=+&tenant=%24".to_owned(),
                "Param 'namespaceId/tenant' is illegal, illegal characters should not appear in the param.\r\n",
            ),
            (
                "ip=1+2".to_owned(),
                "Param 'ip' is illegal, illegal characters should not appear in the param.\r\n",
            ),
            (
                "dataId=..".to_owned(),
                "Param 'dataId' is illegal, illegal characters should not appear in the param.\r\n",
            ),
            ("dataId=...&group=+&tenant=".to_owned(), ""),
            ("dataId=%ff".to_owned(), "caused: a parameter is not valid percent-encoded UTF-8;"),
        ] {
            let params = FormParams::parse(&query, Form::None).expect("pairs");
            assert_eq!(error_body(parameters(&params)), expected, "{query}");
        }
    }

    #[test]
    fn operation_validation_returns_nacos_messages() {
        for (actual, expected) in [
            (error_body(key("", "", "G")), "caused: invalid dataId : ;"),
            (error_body(key("", "d", " ")), "caused: invalid group :  ;"),
            (error_body(key("a b", "", "")), "caused: invalid tenant;"),
            (error_body(key(&"x".repeat(129), "d", "G")), "caused: too long tenant, over 128;"),
            (error_body(content("")), "caused: content is blank : ;"),
            (error_body(content(" \n")), "caused: content is blank :  \n;"),
            (error_body(tag(Some("a@b".into()))), "caused: invalid tag : a@b;"),
            (error_body(tag(Some("x".repeat(17).into()))), "caused: too long tag, over 16;"),
            (error_body(tag(Some(" ".into()))), ""),
            (error_body(key(" ", "测", "G")), ""),
        ] {
            assert_eq!(actual, expected);
        }
    }

    #[test]
    fn contents_are_counted_in_utf16_units() {
        let max = "测".repeat(MAX_CONTENT_UNITS);
        assert!(content(&max).is_ok());
        assert_eq!(
            error_body(content(&format!("{max}a"))),
            "caused: invalid content, over 10485760;"
        );
        assert!(is_longer("\u{1f600}", 1) && !is_longer("\u{1f600}", 2));
    }
}
