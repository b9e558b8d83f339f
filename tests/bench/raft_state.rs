//! Reads the Raft term and role of Quorate nodes.

use std::time::Duration;

use anyhow::ensure;
use serde::Deserialize;

use crate::cluster::Cluster;
use crate::{access, control, wait};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
pub(crate) struct RaftState {
    pub(crate) term: u64,
    role: String,
}

impl RaftState {
    pub(crate) fn is_leader(&self) -> bool {
        self.role == "LEADER"
    }
}

/// Returns one node's state.
pub(crate) fn read(cluster: &Cluster, node: usize) -> anyhow::Result<RaftState> {
    let (address, header) = (cluster.address(node)?, access::operator_header(cluster, node)?);
    let request =
        format!("GET /nacos/v1/ns/raft/state HTTP/1.1\r\nHost: {address}\r\n{header}\r\n");
    let (status, text) = control::exchange(address, request.as_bytes(), Duration::from_secs(2))?;
    ensure!(status == 200, "the Raft state request returned HTTP {status}");
    Ok(serde_json::from_str(&text)?)
}

/// Waits until all nodes are in the same term and one is the leader. Returns its index.
pub(crate) fn await_leader(cluster: &Cluster) -> anyhow::Result<usize> {
    wait::until("one leader", ELECTION_TIMEOUT, || {
        let states = (0..cluster.addresses.len()).map(|node| read(cluster, node));
        let Ok(states) = states.collect::<anyhow::Result<Vec<_>>>() else { return Ok(None) };
        let is_agreed = states.iter().zip(states.iter().skip(1)).all(|(a, b)| a.term == b.term);
        Ok(states.iter().position(RaftState::is_leader).filter(|_| is_agreed))
    })
}
