//! Applies the rules of [`crate::parameters`] and renders failures in the v1 format.
//!
//! Nacos validates in two steps. The parameter check runs before every handler and responds with
//! plain text and no-cache headers. Operation validation responds with `caused: …;`.

use std::borrow::Cow;

use hyper::header::CONTENT_TYPE;
use quorate_core::key::GroupKey;

use super::response::{Refused, check_failed, invalid, malformed};
use crate::parameters::{self, DATA_ID, GROUP, IP, NAMESPACE, Rule};
use crate::text::pairs::Pairs;

/// Runs the parameter check for a request about one config.
pub(crate) fn parameters(pairs: &Pairs<'_>) -> Result<(), Refused> {
    SOURCES.into_iter().try_for_each(|source| obeys(pairs, source))
}

/// Runs the parameter check, with no `Content-Type` on the error. Nacos sets one only in v1.
pub(crate) fn parameters_untyped(pairs: &Pairs<'_>) -> Result<(), Refused> {
    parameters(pairs).map_err(untyped)
}

fn untyped(mut refused: Refused) -> Refused {
    refused.headers_mut().remove(CONTENT_TYPE);
    refused
}

/// Runs the parameter check for administrative routes. The error also lists the allowed characters.
pub(crate) fn parameters_explained(pairs: &Pairs<'_>) -> Result<(), Refused> {
    SOURCES.into_iter().try_for_each(|(rule, names)| {
        let value = pairs.first_filled(names).map_err(malformed)?;
        rule.check(&value).map_err(|why| untyped(check_failed(&parameters::explained(why))))
    })
}

/// Runs the parameter check on the namespace only, for a request that may select configs by
/// pattern.
pub(crate) fn namespace(pairs: &Pairs<'_>) -> Result<(), Refused> {
    let [source, ..] = SOURCES;
    obeys(pairs, source)
}

fn obeys(pairs: &Pairs<'_>, (rule, names): ParameterRule) -> Result<(), Refused> {
    let value = pairs.first_filled(names).map_err(malformed)?;
    rule.check(&value).map_err(|why| check_failed(&why))
}

/// A rule and its parameter names. The rule applies to the first of them that is not blank.
type ParameterRule = (&'static Rule, &'static [&'static str]);

const SOURCES: [ParameterRule; 4] = [
    (&NAMESPACE, &["namespaceId", "tenant", "namespace"]),
    (&DATA_ID, &["dataId"]),
    (&GROUP, &["groupName", "group"]),
    (&IP, &["ip"]),
];

/// Runs the parameter check on one line of a long poll.
pub(crate) fn listened(data_id: &str, group: &str, tenant: &str) -> Result<(), Refused> {
    parameters::parts(tenant, data_id, group).map_err(|why| check_failed(&why))
}

/// Validates the three parts of a key, starting with the namespace.
pub(crate) fn key(tenant: &str, data_id: &str, group: &str) -> Result<GroupKey, Refused> {
    parameters::key(tenant, data_id, group).map_err(|why| invalid(&why))
}

/// Validates that the content is not blank and not too large.
pub(crate) fn content(content: &str) -> Result<(), Refused> {
    parameters::content(content).map_err(|why| invalid(&why))
}

/// An optional string, `None` if blank.
type Filled<'a> = Option<Cow<'a, str>>;

/// Validates the tag of a gray release.
pub(crate) fn tag(tag: Filled<'_>) -> Result<Filled<'_>, Refused> {
    filled(tag, parameters::tag)
}

/// Validates the name of a gray release.
pub(crate) fn release(name: Filled<'_>) -> Result<Filled<'_>, Refused> {
    filled(name, parameters::release)
}

fn filled(text: Filled<'_>, check: fn(&str) -> Result<(), String>) -> Result<Filled<'_>, Refused> {
    let text = text.filter(|text| !text.trim().is_empty());
    text.as_deref().map_or(Ok(()), check).map_err(|why| invalid(&why))?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use quorate_core::content::MAX_CONTENT_UNITS;

    use super::super::response::tests::seen;
    use super::*;
    use crate::parameters::is_longer;
    use crate::text::pairs::Form;

    fn refused<T>(result: Result<T, Refused>) -> String {
        result.err().map_or_else(String::new, |refused| seen(*refused).2)
    }

    #[test]
    fn layer_a() {
        let long = |length| "x".repeat(length);
        for (query, want) in [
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
            let pairs = Pairs::parse(&query, Form::None).expect("pairs");
            assert_eq!(refused(parameters(&pairs)), want, "{query}");
        }
    }

    #[test]
    fn layer_b() {
        for (got, want) in [
            (refused(key("", "", "G")), "caused: invalid dataId : ;"),
            (refused(key("", "d", " ")), "caused: invalid group :  ;"),
            (refused(key("a b", "", "")), "caused: invalid tenant;"),
            (refused(key(&"x".repeat(129), "d", "G")), "caused: too long tenant, over 128;"),
            (refused(content("")), "caused: content is blank : ;"),
            (refused(content(" \n")), "caused: content is blank :  \n;"),
            (refused(tag(Some("a@b".into()))), "caused: invalid tag : a@b;"),
            (refused(tag(Some("x".repeat(17).into()))), "caused: too long tag, over 16;"),
            (refused(tag(Some(" ".into()))), ""),
            (refused(key(" ", "测", "G")), ""),
        ] {
            assert_eq!(got, want);
        }
    }

    #[test]
    fn contents_are_counted_in_utf16_units() {
        let most = "测".repeat(MAX_CONTENT_UNITS);
        assert!(content(&most).is_ok());
        assert_eq!(
            refused(content(&format!("{most}a"))),
            "caused: invalid content, over 10485760;"
        );
        assert!(is_longer("\u{1f600}", 1) && !is_longer("\u{1f600}", 2));
    }
}
