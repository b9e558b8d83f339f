//! The vector file format, and comparison of a response with a vector's expectation.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;

/// One test case.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Vector {
    /// The identifier shown in failure messages.
    pub(crate) source: String,
    pub(crate) what: String,
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Step {
    pub(crate) send: RequestSpec,
    pub(crate) expect: ExpectedResponse,
    #[serde(default)]
    pub(crate) while_held: Vec<Step>,
    #[serde(default)]
    pub(crate) beside: Vec<Step>,
    pub(crate) took_ms: Option<[u128; 2]>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RequestSpec {
    pub(crate) method: String,
    pub(crate) path: String,
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, String>,
    /// A form-encoded body. The `Content-Type` header is added automatically.
    pub(crate) form: Option<String>,
    /// A raw body. Set its `Content-Type` in `headers`.
    pub(crate) body: Option<String>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExpectedResponse {
    status: u16,
    #[serde(default)]
    headers: Headers,
    #[serde(default)]
    any_order: bool,
    /// Headers that must be absent.
    #[serde(default)]
    absent: Vec<String>,
    body: Option<String>,
    body_like: Option<String>,
}

/// HTTP headers, in the order in which the vector file lists them.
#[derive(Debug, Clone, Default)]
struct Headers(Vec<(String, String)>);

impl<'de> Deserialize<'de> for Headers {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> serde::de::Visitor<'de> for Visitor {
            type Value = Headers;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a map of headers")
            }

            fn visit_map<A: serde::de::MapAccess<'de>>(
                self,
                mut map: A,
            ) -> Result<Headers, A::Error> {
                let mut headers = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    headers.push(entry);
                }
                Ok(Headers(headers))
            }
        }
        deserializer.deserialize_map(Visitor)
    }
}

impl Vector {
    pub(crate) fn load(file: &str) -> Vec<Self> {
        let directory =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/conformance/vectors");
        let text =
            fs::read_to_string(directory.join(format!("{file}.json"))).expect("a vector file");
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{file}.json: {error}"))
    }
}

/// A raw HTTP response.
#[derive(Debug)]
pub(crate) struct RawResponse {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
    /// Whether the server closed the connection after the response.
    pub(crate) closed: bool,
    /// Time from sending the request to the end of the response.
    pub(crate) took: Duration,
    /// The longest scheduling delay on the test machine during the request, as measured by
    /// [`timed`](super::harness::timed).
    pub(crate) late: Duration,
}

impl RawResponse {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(found, _)| found.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    fn header_position(&self, name: &str) -> Option<usize> {
        self.headers.iter().position(|(found, _)| found.eq_ignore_ascii_case(name))
    }

    /// Returns the start of the body for failure messages. A body can be megabytes long.
    fn short_body(&self) -> String {
        String::from_utf8_lossy(&self.body).chars().take(600).collect()
    }
}

impl ExpectedResponse {
    pub(crate) fn compare(&self, label: &str, response: &RawResponse) {
        let body = response.short_body();
        assert_eq!(response.status, self.status, "{label}: {:?} {body}", response.headers);
        let mut last = None;
        for (name, pattern) in &self.headers.0 {
            let value = response.header(name);
            let value =
                value.unwrap_or_else(|| panic!("{label}: no {name}: {:?}", response.headers));
            assert!(glob_matches(value, pattern), "{label}: {name} is {value:?}, not {pattern:?}");
            let position = response.header_position(name);
            assert!(self.any_order || position > last, "{label}: order of {:?}", response.headers);
            last = position;
        }
        for name in &self.absent {
            assert_eq!(response.header(name), None, "{label}: {name}");
        }
        if let Some(want) = &self.body {
            assert!(response.body == want.as_bytes(), "{label}: got {body:?}, expected {want:?}");
        }
        if let Some(pattern) = &self.body_like {
            let text = String::from_utf8_lossy(&response.body);
            assert!(glob_matches(&text, pattern), "{label}: {text:?} does not match {pattern:?}");
        }
        let has_close_header = response.header("Connection") == Some("close");
        assert_eq!(
            has_close_header, response.closed,
            "{label}: the connection state must match the Connection header"
        );
    }
}

/// Matches `text` against a pattern in which `*` is any string and `?` is one character.
pub(crate) fn glob_matches(text: &str, pattern: &str) -> bool {
    let (text, pattern): (Vec<char>, Vec<char>) =
        (text.chars().collect(), pattern.chars().collect());
    let (mut at, mut pattern_index) = (0, 0);
    let mut retry = None;
    while at < text.len() {
        match pattern.get(pattern_index) {
            Some('*') => {
                retry = Some((at, pattern_index + 1));
                pattern_index += 1;
            }
            Some(c) if *c == '?' || *c == text[at] => {
                at += 1;
                pattern_index += 1;
            }
            Some(_) | None => {
                let Some((from, after)) = retry else { return false };
                retry = Some((from + 1, after));
                (at, pattern_index) = (from + 1, after);
            }
        }
    }
    pattern[pattern_index..].iter().all(|c| *c == '*')
}

#[test]
fn glob_matches_wildcards() {
    for (text, pattern, want) in [
        ("abc", "abc", true),
        ("abc", "a*", true),
        ("abc", "*c", true),
        ("abc", "a?c", true),
        ("abc", "a*d", false),
        ("abcabd", "*abd", true),
        ("", "*", true),
        ("", "", true),
        ("a", "", false),
        ("ab", "?", false),
    ] {
        assert_eq!(glob_matches(text, pattern), want, "{text} {pattern}");
    }
}
