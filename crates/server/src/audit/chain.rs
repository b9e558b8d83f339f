//! Hash-chained JSON lines. Each line contains the digest of the previous one, so changing, adding
//! or removing a line requires rewriting all later lines.
//!
//! `{"chain":"<SHA-256 of the rest>","after":"<chain of the previous line>","number":7,…}`

use aws_lc_rs::digest::{SHA256, digest};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::codec::hex_and_address::hex;

const LINE_PREFIX: &str = "{\"chain\":\"";
const DIGEST_DIGITS: usize = 64;

/// The end of a hash chain: the number and digest of its last line.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ChainHead {
    /// Number of the last line, starting at 1. It is 0 for an empty chain.
    pub(crate) number: u64,
    pub(crate) chain: String,
}

#[derive(Serialize)]
struct ChainLine<R> {
    after: String,
    number: u64,
    #[serde(flatten)]
    record: R,
}

/// The fields of a line that verification needs.
#[derive(Deserialize)]
struct ChainLink {
    after: String,
    number: u64,
    /// Present in a line that holds config changes.
    changes: Option<Vec<IgnoredAny>>,
}

/// Encodes `record` as the line that follows the chain head `at`. Returns that line, without a line
/// break, and the new head.
pub(crate) fn append(at: &ChainHead, record: &impl Serialize) -> (String, ChainHead) {
    let number = at.number + 1;
    let line = ChainLine { after: at.chain.clone(), number, record };
    // Serializing strings and integers cannot fail.
    let body = serde_json::to_string(&line).unwrap_or_default();
    let chain = hex(digest(&SHA256, body.as_bytes()).as_ref());
    let rest = body.strip_prefix('{').unwrap_or(&body);
    (format!("{LINE_PREFIX}{chain}\",{rest}"), ChainHead { number, chain })
}

/// The reason a line fails verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChainError {
    #[error("malformed audit record")]
    Malformed,
    #[error("hash mismatch; the record was modified")]
    Modified,
    #[error("broken hash chain; earlier records were removed or rewritten")]
    OutOfSequence,
}

/// Parses a line and verifies its digest and its link to the previous line. Returns the number of
/// records in the line, and the new head.
///
/// # Errors
/// The line is malformed, modified or out of sequence.
pub(crate) fn verify_line(
    before: Option<&ChainHead>,
    line: &str,
) -> Result<(u64, ChainHead), ChainError> {
    let (chain, rest) = line
        .strip_prefix(LINE_PREFIX)
        .and_then(|rest| rest.split_at_checked(DIGEST_DIGITS))
        .ok_or(ChainError::Malformed)?;
    let body = format!("{{{}", rest.strip_prefix("\",").ok_or(ChainError::Modified)?);
    if hex(digest(&SHA256, body.as_bytes()).as_ref()) != chain {
        return Err(ChainError::Modified);
    }
    let ChainLink { after, number, changes } =
        serde_json::from_str(&body).map_err(|_| ChainError::Modified)?;
    match before {
        Some(before) if before.number + 1 != number || before.chain != after => {
            Err(ChainError::OutOfSequence)
        }
        _ => Ok((
            changes.map_or(1, |it| it.len() as u64),
            ChainHead { number, chain: chain.to_owned() },
        )),
    }
}

/// The result of verifying a chain.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChainCheck {
    pub records: u64,
    /// The first error and its location.
    pub fault: Option<String>,
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::{Actor, AuditEvent, AuditRecord};
    use super::*;

    pub(in crate::audit) fn record(time_ms: u64, user: &str) -> AuditRecord {
        let actor = Actor { user: user.to_owned(), ..Actor::default() };
        let event = AuditEvent { actor, action: "login".to_owned(), ..AuditEvent::default() };
        AuditRecord { time_ms, node: "1".to_owned(), event, count: 1, gray_name: None }
    }

    #[test]
    fn any_modification_breaks_chain() {
        let (first, at) = append(&ChainHead::default(), &record(1, "a"));
        let (second, end) = append(&at, &record(2, "\"}{\n"));
        let (third, _) = append(&end, &record(3, "c"));
        assert_eq!(verify_line(None, &first).unwrap(), (1, at.clone()));
        assert_eq!(verify_line(Some(&at), &second).unwrap(), (1, end.clone()));
        assert!(!second.contains('\n'));
        assert_eq!(verify_line(Some(&at), &third), Err(ChainError::OutOfSequence));
        assert!(verify_line(Some(&end), &second).is_err());
        for at in 0..second.len() {
            let mut bytes = second.clone().into_bytes();
            bytes[at] ^= 1;
            let changed = String::from_utf8_lossy(&bytes).into_owned();
            assert!(verify_line(Some(&end), &changed).is_err(), "{at}: {changed}");
        }
        for invalid in ["", "{}", LINE_PREFIX, "ä"] {
            assert!(verify_line(None, invalid).is_err(), "{invalid}");
        }
    }
}
