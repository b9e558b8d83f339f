//! Identifies content that a gRPC client may be unable to receive. Each SDK has its own limit on the
//! size of a response, and does not tell the server when it discards one. Only a listen request with
//! the content's MD5 proves the delivery.

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::store::State;

use crate::codec::json_size::escaped_bytes;

/// Size in a response up to which content is assumed to arrive. gRPC's default limit is 4 MiB.
const MAX_SMALL_BYTES: usize = 1 << 20;
/// Length of the longest JSON escape of one byte, such as `\u0001`.
const MAX_ESCAPE_BYTES: usize = 6;

/// Returns whether content takes more than 1 MiB of a response. Most content needs no scan.
pub(crate) fn is_large(content: &[u8]) -> bool {
    content.len() > MAX_SMALL_BYTES
        || content.len() * MAX_ESCAPE_BYTES > MAX_SMALL_BYTES
            && escaped_bytes(content) > MAX_SMALL_BYTES
}

/// Returns the MD5s of a config's large versions, formal or gray.
pub(super) fn large_versions(state: &State, key: &GroupKey) -> Vec<Md5> {
    let formal = state.config(key).filter(|it| is_large(&it.content())).map(|it| it.md5());
    let releases = state.gray_releases(key).into_iter().flat_map(|all| all.iter());
    releases.filter(|it| is_large(&it.content)).map(|it| it.md5).chain(formal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_applies_to_escaped_size() {
        for (byte, escaped) in [(b'a', 1), (b'"', 2), (1, 6)] {
            let most = MAX_SMALL_BYTES / escaped;
            assert!(!is_large(&vec![byte; most]));
            assert!(is_large(&vec![byte; most + 1]));
        }
    }
}
