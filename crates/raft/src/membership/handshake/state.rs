//! Holds the identity that this node presents in peer handshakes, and records the completed
//! handshakes. [`super`] performs them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, futures::Notified, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};

use crate::encryption::keyring::Keyring;
use crate::membership::incarnations::{Incarnation, PeerHello};
use crate::node::version::{FEATURE_LEVEL, RELEASE};
use crate::peer::codec::{log_id_from_wire, log_id_to_wire, member_from_wire, member_to_wire};
use crate::peer::release_check::{PeerRelease, UnsupportedPeer};
use crate::peer::{Credentials, client, generated, wrong_port};
use crate::types::{LogId, Member, NodeId};
use crate::write::quota::DataQuota;

/// Maximum number of addresses of calling peers that are queued for a handshake.
const MAX_CALLERS: usize = 64;

/// The identity and settings that this node presents to its peers.
#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) member: Member,
    /// The addresses in the `peers` setting, sorted.
    pub(crate) peers: Vec<String>,
    pub(crate) join_only: bool,
    /// The `hold_feature_level` setting.
    pub(crate) holds_level: bool,
    /// The start of a CLI command that addresses this node when run on its host, such as `quorate
    /// cluster`. Alarms use it to suggest commands.
    pub(crate) command: String,
    pub(crate) credentials: Credentials,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) quota: Arc<DataQuota>,
    /// This node's last log ID at startup, from its log or its state.
    pub(crate) last: Option<LogId>,
    /// Whether this node started with a damaged log.
    pub(crate) lost_entries: bool,
}

impl LocalNode {
    pub(crate) fn incarnation_to_wire(&self) -> generated::Run {
        let incarnation = self.credentials.incarnation;
        generated::Run {
            starts: incarnation.starts,
            nonce: incarnation.nonce,
            last: self.last.as_ref().map(log_id_to_wire),
            lost_entries: self.lost_entries,
        }
    }

    /// Returns the command line that runs a `cluster` subcommand against this node.
    pub(crate) fn command(&self, subcommand: &str) -> String {
        format!("{} {subcommand}", self.command)
    }

    /// Calls the hello RPC at a peer address, presenting this node's identity and its last applied
    /// entry. Fails if the peer's release is unsupported.
    pub(crate) async fn hello(
        &self,
        cluster_id: Option<u64>,
        applied: Option<LogId>,
        address: &str,
    ) -> Result<generated::HelloReply, tonic::Status> {
        let request = generated::HelloRequest {
            node_id: self.credentials.node_id,
            cluster_id,
            member: Some(member_to_wire(&self.member)),
            peers: self.peers.clone(),
            join_only: self.join_only,
            run: Some(self.incarnation_to_wire()),
            feature_level: FEATURE_LEVEL,
            release: RELEASE.to_owned(),
            applied: applied.as_ref().map(log_id_to_wire),
        };
        let mut client = client(address, &self.credentials, None, None)
            .map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
        let deadline = Instant::now() + self.credentials.timing.hello_timeout();
        match timeout_at(deadline, client.hello(request)).await {
            Ok(Ok(reply)) => {
                let reply = reply.into_inner();
                self.credentials.releases.admit(PeerRelease {
                    id: reply.node_id,
                    address: address.to_owned(),
                    release: reply.release.clone(),
                    feature_level: reply.feature_level,
                })?;
                Ok(reply)
            }
            Ok(Err(status)) => Err(self.diagnose(address, status, deadline).await),
            Err(_) => Err(tonic::Status::deadline_exceeded("request timed out")),
        }
    }

    /// Returns the wrong-port error if a hello RPC failed because `address` is not a peer port.
    /// Otherwise returns the call's original error, `status`.
    async fn diagnose(
        &self,
        address: &str,
        status: tonic::Status,
        deadline: Instant,
    ) -> tonic::Status {
        // Probe for an HTTP server only on a plaintext connection. With a cluster secret, the TLS
        // handshake has already detected a wrong port.
        let is_plaintext =
            self.credentials.security.is_none() && !self.credentials.host.is_simulated();
        let may_be_http = is_plaintext && status.code() != tonic::Code::Unauthenticated;
        // `Unimplemented` means that this is some other gRPC port.
        let is_wrong_port = status.code() == tonic::Code::Unimplemented
            || (may_be_http && wrong_port::serves_http(address, deadline - Instant::now()).await);
        if is_wrong_port { wrong_port::status() } else { status }
    }
}

/// Returns the innermost cause of a failed call, such as a refused connection or a failed lookup.
pub(crate) fn root_cause(status: &tonic::Status) -> String {
    let causes = std::iter::successors(std::error::Error::source(status), |it| it.source());
    causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}

/// Explains to an operator why the hello RPC to `address` failed. The text includes `remedy` only
/// if the node is unreachable.
pub(crate) fn explain_failed_hello(address: &str, status: &tonic::Status, remedy: &str) -> String {
    let use_peer_port = wrong_port::REMEDY;
    if let Some(peer) = UnsupportedPeer::from_status(status) {
        peer.to_string()
    } else if wrong_port::is_cause_of(status) {
        format!("{address} is not a peer port: {use_peer_port}")
    } else if status.code() == tonic::Code::Unauthenticated {
        format!(
            "cluster secret mismatch with {address}: use the same cluster_secret_file on both \
             nodes. If they already match, check the node certificates and {use_peer_port}"
        )
    } else if status.code() == tonic::Code::PermissionDenied {
        format!("{address} rejected this node: {}", status.message())
    } else {
        format!("cannot reach a node at {address} ({}): {remedy}", root_cause(status))
    }
}

pub(crate) fn peer_hello_from_wire(
    id: NodeId,
    member: Option<generated::Member>,
    run: Option<generated::Run>,
    release: String,
    feature_level: u32,
) -> PeerHello {
    let generated::Run { starts, nonce, last, lost_entries } = run.unwrap_or_default();
    let incarnation = Incarnation { starts, nonce };
    let last = last.map(log_id_from_wire);
    let member = member_from_wire(member);
    PeerHello { id, incarnation, last, lost_entries, member, release, feature_level }
}

/// The state of this process's handshakes.
#[derive(Debug)]
pub(crate) struct Handshakes {
    /// The incarnation of each peer that has accepted this process.
    completed: Mutex<BTreeMap<NodeId, Incarnation>>,
    /// The addresses of peers that called this node before it completed a handshake with them.
    callers: Mutex<BTreeSet<String>>,
    /// The members whose last handshake succeeded.
    reachable: Mutex<BTreeSet<NodeId>>,
    /// Whether a peer has called since [`Self::take_was_called`] last ran.
    was_called: AtomicBool,
    /// Wakes the task that performs handshakes.
    hello_needed: Arc<Notify>,
    /// The reason why the cluster rejected this process, if it has.
    rejection: watch::Sender<Option<String>>,
    /// Canceled when every peer has responded to the first handshake, failed or taken too long.
    first_round: CancellationToken,
}

impl Handshakes {
    /// Creates the initial state. Notifying `hello_needed` starts handshakes ahead of schedule.
    pub(crate) fn new(hello_needed: Arc<Notify>) -> Self {
        Self {
            completed: Mutex::default(),
            callers: Mutex::default(),
            reachable: Mutex::default(),
            was_called: AtomicBool::new(false),
            hello_needed,
            rejection: watch::Sender::new(None),
            first_round: CancellationToken::new(),
        }
    }

    /// Returns whether this process has had the chance to learn what its peers have applied.
    pub(crate) fn has_first_round_ended(&self) -> bool {
        self.first_round.is_cancelled()
    }

    /// Resolves when the first round of handshakes has ended, at most `raft_election_min` after the
    /// start.
    pub(crate) fn first_round_ended(&self) -> WaitForCancellationFuture<'_> {
        self.first_round.cancelled()
    }

    pub(in crate::membership) fn end_first_round(&self) {
        self.first_round.cancel();
    }

    /// Returns whether this node has completed a handshake with this process of peer `id`, which
    /// gave the peer the chance to reject this node.
    pub(crate) fn is_completed(&self, id: NodeId, incarnation: Incarnation) -> bool {
        self.completed_with(id) == Some(incarnation)
    }

    /// Returns the process of peer `id` with which this node last completed a handshake.
    pub(crate) fn completed_with(&self, id: NodeId) -> Option<Incarnation> {
        self.completed.lock().get(&id).copied()
    }

    /// Records that a peer's call has reached this node.
    pub(crate) fn record_call(&self) {
        self.was_called.store(true, Ordering::Relaxed);
    }

    /// Returns whether a peer has called since the last time that this function ran.
    pub(in crate::membership) fn take_was_called(&self) -> bool {
        self.was_called.swap(false, Ordering::Relaxed)
    }

    /// Starts a round of handshakes ahead of schedule.
    pub(crate) fn request_hellos(&self) {
        self.hello_needed.notify_one();
    }

    /// Starts a round of handshakes ahead of schedule, which includes the calling peer at
    /// `address`.
    pub(crate) fn request_hello_to(&self, address: Option<&str>) {
        let mut callers = self.callers.lock();
        if let Some(address) = address.filter(|_| callers.len() < MAX_CALLERS) {
            callers.insert(address.to_owned());
        }
        self.request_hellos();
    }

    /// Resolves when a round of handshakes is requested ahead of schedule.
    pub(in crate::membership) fn hello_needed(&self) -> Notified<'_> {
        self.hello_needed.notified()
    }

    /// Removes and returns the addresses of the calling peers that are queued for a handshake.
    pub(in crate::membership) fn take_callers(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.callers.lock())
    }

    /// Records that a peer's incarnation accepted this node.
    pub(super) fn record_completed(&self, id: NodeId, incarnation: Incarnation) {
        self.completed.lock().insert(id, incarnation);
    }

    /// Replaces the set of reachable members.
    pub(in crate::membership) fn set_reachable(&self, members: BTreeSet<NodeId>) {
        *self.reachable.lock() = members;
    }

    /// Returns the members whose last handshake succeeded.
    pub(crate) fn reachable(&self) -> BTreeSet<NodeId> {
        self.reachable.lock().clone()
    }

    /// Returns a receiver for the reason why the cluster rejected this process.
    pub(crate) fn rejection(&self) -> watch::Receiver<Option<String>> {
        self.rejection.subscribe()
    }

    /// Records that the cluster rejected this process, which stops the node.
    pub(super) fn record_rejection(&self, reason: String) {
        tracing::error!(why = %reason, "the cluster rejected this node");
        self.rejection.send_if_modified(|rejection| {
            let is_first = rejection.is_none();
            rejection.get_or_insert(reason);
            is_first
        });
    }
}
