//! Parses a poll: its `Listening-Configs` parameter and its headers.

use std::collections::HashMap;

use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName};
use quorate_core::key::GroupKey;
use quorate_core::long_poll::PolledKey;
use quorate_core::watch::ClientMd5;

use crate::api::http::nacos::config::listening_configs::{self, ListenLine, write_changed};
use crate::api::http::nacos::param_check;
use crate::api::http::request::client_address;
use crate::api::http::response::{EarlyResponse, error_page, invalid, malformed};
use crate::codec::form::{Form, FormParams};

static TIMEOUT: HeaderName = HeaderName::from_static("long-pulling-timeout");
static NO_HANG_UP: HeaderName = HeaderName::from_static("long-pulling-timeout-no-hangup");
static CLIENT_VERSION: HeaderName = HeaderName::from_static("client-version");

/// The [`PolledKey::tag`] of a key that the client sent without a namespace. The response omits the
/// namespace too.
const UNNAMED: u8 = 0;
/// The [`PolledKey::tag`] of a key that the client sent with a namespace.
pub(super) const NAMED: u8 = 1;

/// A parsed poll request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PollForm {
    pub(super) keys: Vec<PolledKey>,
    /// The encoded response lines for invalid keys that the client sent an MD5 for. No config can
    /// have such a key, so they always count as changed.
    pub(super) invalid_keys: String,
    /// Number of distinct keys, including invalid ones.
    pub(super) count: usize,
    /// Length of the decoded `Listening-Configs` parameter, in UTF-16 code units.
    pub(super) length: usize,
    /// The unparsed `Long-Pulling-Timeout` header, or `None` for a short poll.
    pub(super) timeout: Option<String>,
    pub(super) no_hang_up: bool,
    /// The parsed `Client-Version` header, used for short polls.
    pub(super) version: u64,
}

/// Parses a poll with at most `limit` keys.
pub(super) fn parse(
    query: &str,
    form: Form<'_>,
    path: &str,
    headers: &HeaderMap,
    limit: usize,
) -> Result<PollForm, EarlyResponse> {
    let params = FormParams::parse(query, form).map_err(malformed)?;
    let parameter = params.first("Listening-Configs").map_err(malformed)?.unwrap_or_default();
    if parameter.trim().is_empty() {
        return Err(invalid_listening_configs());
    }
    let text =
        listening_configs::decode_again(&parameter).map_err(|_| invalid_listening_configs())?;
    check_lines(&text, path)?;
    let ListenedKeys { keys, invalid_keys, count } = parse_keys(&text, limit)?;
    Ok(PollForm {
        keys,
        invalid_keys,
        count,
        length: text.encode_utf16().count(),
        timeout: headers
            .get(&TIMEOUT)
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()),
        no_hang_up: client_address::header(headers, &NO_HANG_UP)
            .is_some_and(|value| value.eq_ignore_ascii_case("true")),
        version: version(client_address::header(headers, &CLIENT_VERSION).unwrap_or("2.0.0")),
    })
}

fn invalid_listening_configs() -> EarlyResponse {
    invalid("invalid probeModify")
}

/// Validates the names in each line of `Listening-Configs`. As in Nacos, it parses all lines before
/// validating any, and reports a syntax error as an error page.
fn check_lines(text: &str, path: &str) -> Result<(), EarlyResponse> {
    if listening_configs::checked_lines(text).any(|line| line.is_err()) {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        return Err(Box::new(error_page(status, "invalid probeModify", path)));
    }
    for line in listening_configs::checked_lines(text).flatten() {
        param_check::listen_line(line.data_id, line.group, line.tenant.unwrap_or_default())?;
    }
    Ok(())
}

/// The fields of [`PollForm`] that come from the lines of `Listening-Configs`.
struct ListenedKeys {
    keys: Vec<PolledKey>,
    invalid_keys: String,
    count: usize,
}

/// Parses at most `limit` keys. If a key is repeated, its last line wins.
fn parse_keys(text: &str, limit: usize) -> Result<ListenedKeys, EarlyResponse> {
    let mut keys: Vec<PolledKey> = Vec::new();
    let mut indexes: HashMap<GroupKey, usize> = HashMap::new();
    let mut invalid_keys = String::new();
    let mut invalid_count = 0;
    for line in listening_configs::lines(text) {
        let line = line.map_err(|_| invalid_listening_configs())?;
        let md5 = ClientMd5::parse(line.md5);
        let tag = if line.tenant.trim().is_empty() { UNNAMED } else { NAMED };
        if let Some(key) = key(&line) {
            let polled = PolledKey { key, md5, tag };
            match indexes.get(&polled.key).and_then(|index| keys.get_mut(*index)) {
                Some(earlier) => *earlier = polled,
                None => {
                    indexes.insert(polled.key.clone(), keys.len());
                    keys.push(polled);
                }
            }
        } else {
            invalid_count += 1;
            if md5 != ClientMd5::Empty {
                let tenant = (tag == NAMED).then_some(line.tenant);
                write_changed(line.data_id, line.group, tenant, &mut invalid_keys);
            }
        }
        if keys.len() + invalid_count > limit {
            // The message starts like Nacos's, for which operators search their clients' logs.
            return Err(invalid(&format!(
                "invalid probeModify: a long poll may have at most {limit} configurations \
                 (max_keys_per_poll)"
            )));
        }
    }
    let count = keys.len() + invalid_count;
    Ok(ListenedKeys { keys, invalid_keys, count })
}

fn key(line: &ListenLine<'_>) -> Option<GroupKey> {
    GroupKey::parse(line.tenant, line.group, line.data_id).ok()
}

/// Converts a version to a number: `2.0.3` is 203. Non-numeric parts are ignored.
pub(super) fn version(text: &str) -> u64 {
    let is_number = |part: &&str| part.bytes().all(|byte| byte.is_ascii_digit());
    let parts = text.split('.').filter(is_number).filter_map(|part| part.parse::<u64>().ok());
    parts.fold(0, |sum, part| sum.saturating_mul(10).saturating_add(part))
}
