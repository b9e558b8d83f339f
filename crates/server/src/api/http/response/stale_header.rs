//! The response header that marks a read from a node that may be behind the cluster.

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use quorate_raft::node::Node;

use crate::domain::cluster::health::Quorum;

static STALE: HeaderName = HeaderName::from_static("quorate-stale");

/// Adds `quorate-stale: true` if this node has no leader or no quorum, or is catching up.
pub(crate) fn mark_if_stale(node: &Node, headers: &mut HeaderMap) {
    if Quorum::new(&node.status()).is_stale {
        headers.insert(&STALE, HeaderValue::from_static("true"));
    }
}
