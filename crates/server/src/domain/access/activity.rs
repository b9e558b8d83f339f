//! The peer queries for the denials and the credential uses that each node has observed.

use std::collections::HashMap;
use std::time::Duration;

use crate::auth::DenialSummary;
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery};

/// Lists the requests that a node denied or would have denied.
pub(crate) const DENIALS: PeerMethod<(), Vec<DenialSummary>> =
    PeerMethod::new(|()| PeerQuery::Refusals, Duration::from_secs(3));

/// Returns the time of each credential's last use on a node, in Unix seconds, by credential ID.
pub(crate) const CREDENTIAL_USES: PeerMethod<(), HashMap<Box<str>, u64>> =
    PeerMethod::new(|()| PeerQuery::Uses, Duration::from_secs(3));
