//! Validates the extra request headers of an endpoint.

use std::collections::BTreeMap;

use hyper::header::{HeaderName, HeaderValue};

use super::error::IntegrationError;

const MAX_HEADERS: usize = 16;
const MAX_NAME_BYTES: usize = 64;
const MAX_VALUE_BYTES: usize = 2048;

/// The headers that Quorate sets itself, or that change how a message is framed or routed.
const RESERVED: [&str; 12] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "host",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
const RESERVED_PREFIXES: [&str; 2] = ["proxy-", "webhook-"];

/// Returns the headers with lowercase names and trimmed values. No error quotes a name or a value,
/// because a malformed header can have its secret in either.
pub(super) fn parse_headers(
    headers: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, &str>, IntegrationError> {
    let invalid = |reason| Err(IntegrationError::Invalid { field: "headers", reason });
    if headers.len() > MAX_HEADERS {
        return invalid("the limit is 16 headers");
    }
    let mut parsed = BTreeMap::new();
    for (name, value) in headers {
        let name = name.to_ascii_lowercase();
        let value = value.trim();
        if name.len() > MAX_NAME_BYTES || HeaderName::from_bytes(name.as_bytes()).is_err() {
            return invalid("expected header names of 1 to 64 bytes, such as X-Scope-OrgID");
        }
        if name == "authorization" {
            return invalid("set the Authorization header with the authorization field or flag");
        }
        if RESERVED.contains(&name.as_str())
            || RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        {
            return invalid(
                "Host, Expect, Accept-Encoding, Webhook-*, and the headers that describe the \
                 connection or the body are reserved",
            );
        }
        if !(1..=MAX_VALUE_BYTES).contains(&value.len())
            || HeaderValue::from_bytes(value.as_bytes()).is_err()
        {
            return invalid("expected each value to be one line of 1 to 2048 bytes");
        }
        if parsed.insert(name, value).is_some() {
            return invalid("a header name is repeated");
        }
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn headers_are_normalized() {
        let expected = BTreeMap::from([("x-scope-orgid".to_owned(), "a|b")]);
        assert_eq!(parse_headers(&headers(&[("X-Scope-OrgID", " a|b ")])).unwrap(), expected);
    }

    #[test]
    fn malformed_reserved_and_repeated_headers_are_rejected() {
        let long = "a".repeat(MAX_VALUE_BYTES + 1);
        for name in ["", "a b", "a:", "Authorization", "HOST", "Webhook-Id", long.as_str()] {
            assert!(parse_headers(&headers(&[(name, "v")])).is_err(), "{name}");
        }
        for value in [" ", "a\r\nHost: b", long.as_str()] {
            assert!(parse_headers(&headers(&[("x", value)])).is_err(), "{value}");
        }
        assert!(parse_headers(&headers(&[("x", "1"), ("X", "2")])).is_err());
        let many = (0..=MAX_HEADERS).map(|it| (format!("x-{it}"), "v".to_owned())).collect();
        assert!(parse_headers(&many).is_err());
    }
}
