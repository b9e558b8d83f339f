//! What this node says of itself, and whom it has said it to. When that happens is [`super::hello`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, futures::Notified, watch};
use tokio::time::{Instant, timeout_at};

use crate::met::{Introduction, Run};
use crate::peer::codec::{id_in, id_out, member_in, member_out};
use crate::peer::{Credentials, client, wire, wrong_port};
use crate::release::{FEATURE_LEVEL, RELEASE};
use crate::types::{LogId, Member, NodeId};

/// Callers that wait to be said hello to.
const MAX_CALLERS: usize = 64;

/// What this node says of itself.
#[derive(Debug)]
pub(crate) struct Myself {
    pub(crate) me: Member,
    /// `--peers`, sorted.
    pub(crate) peers: Vec<String>,
    pub(crate) join_only: bool,
    /// How an operator on this machine begins a command to this node.
    pub(crate) command: String,
    pub(crate) credentials: Credentials,
    /// The last entry that this node had at its start, in its log or in its state.
    pub(crate) last: Option<LogId>,
}

impl Myself {
    pub(crate) fn run_out(&self) -> wire::Run {
        let run = self.credentials.run;
        wire::Run { starts: run.starts, nonce: run.nonce, last: self.last.as_ref().map(id_out) }
    }

    /// What an operator writes on this machine to have this node do something.
    pub(crate) fn command(&self, words: &str) -> String {
        format!("{} {words}", self.command)
    }

    /// Asks who is at an address.
    pub(crate) async fn hello(
        &self,
        cluster_id: Option<u64>,
        address: &str,
    ) -> Result<wire::HelloReply, tonic::Status> {
        let request = wire::HelloRequest {
            node_id: self.credentials.node_id,
            cluster_id,
            member: Some(member_out(&self.me)),
            peers: self.peers.clone(),
            join_only: self.join_only,
            run: Some(self.run_out()),
            feature_level: FEATURE_LEVEL,
            release: RELEASE.to_owned(),
        };
        let mut client = client(address, &self.credentials, None, None)
            .map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
        let deadline = Instant::now() + self.credentials.timing.hello_timeout();
        match timeout_at(deadline, client.hello(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner()),
            Ok(Err(status)) => Err(self.diagnose(address, status, deadline).await),
            Err(_) => Err(tonic::Status::deadline_exceeded("request timed out")),
        }
    }

    /// Returns the wrong-port status if that is why a hello failed, and otherwise `status`.
    async fn diagnose(
        &self,
        address: &str,
        status: tonic::Status,
        deadline: Instant,
    ) -> tonic::Status {
        // With a secret, the TLS handshake has already classified the failure.
        let is_plaintext =
            self.credentials.secure.is_none() && !self.credentials.host.is_simulated();
        let may_be_http = is_plaintext && status.code() != tonic::Code::Unauthenticated;
        // Every release implements the hello RPC on its peer port.
        let is_wrong_port = status.code() == tonic::Code::Unimplemented
            || (may_be_http
                && timeout_at(deadline, wrong_port::serves_http(address)).await.unwrap_or(false));
        if is_wrong_port { wrong_port::status() } else { status }
    }
}

/// Explains to an operator why a hello to `address` failed. `remedy` applies if the node is
/// unreachable.
pub(super) fn explain_failed_hello(address: &str, status: &tonic::Status, remedy: &str) -> String {
    let use_peer_port = wrong_port::REMEDY;
    if wrong_port::is_cause_of(status) {
        format!("{address} is not a peer port: {use_peer_port}")
    } else if status.code() == tonic::Code::Unauthenticated {
        format!(
            "cluster secret mismatch with {address}: use the same cluster_secret_file on both \
             nodes. If they already match, check the node certificates and {use_peer_port}"
        )
    } else {
        format!("cannot reach a node at {address} ({}): {remedy}", status.message())
    }
}

pub(crate) fn introduction(
    id: NodeId,
    member: Option<wire::Member>,
    run: Option<wire::Run>,
    (release, feature_level): (String, u32),
) -> Introduction {
    let last = run.and_then(|run| run.last).map(id_in);
    let run = run.map(|run| Run { starts: run.starts, nonce: run.nonce });
    let (member, feature_level) = (member_in(member), feature_level.max(1));
    Introduction { id, run, last, member, release, feature_level }
}

/// Whom this process has said hello to, and what came of it.
#[derive(Debug)]
pub(crate) struct Introductions {
    /// The processes that did not refuse this one.
    introduced: Mutex<BTreeMap<NodeId, Run>>,
    /// Where those are that called and were not said hello to yet.
    callers: Mutex<BTreeSet<String>>,
    /// The members that answered last.
    reachable: Mutex<BTreeSet<NodeId>>,
    /// Wakes who says hello.
    wanted: Arc<Notify>,
    /// Why this process must not go on as this node.
    refused: watch::Sender<Option<String>>,
}

impl Introductions {
    /// Those of a process that has just started. `wanted` is when to say hello before the next turn.
    pub(crate) fn new(wanted: Arc<Notify>) -> Self {
        Self {
            introduced: Mutex::default(),
            callers: Mutex::default(),
            reachable: Mutex::default(),
            wanted,
            refused: watch::Sender::new(None),
        }
    }

    /// Whether a process that calls has had the chance to refuse this node.
    pub(crate) fn has(&self, id: NodeId, run: Option<Run>) -> bool {
        run.is_none_or(|run| self.introduced.lock().get(&id) == Some(&run))
    }

    /// Has hello said soon,
    pub(crate) fn repeat(&self) {
        self.wanted.notify_one();
    }

    /// to a caller at this address, too.
    pub(crate) fn repeat_to(&self, address: Option<&str>) {
        let mut callers = self.callers.lock();
        if let Some(address) = address.filter(|_| callers.len() < MAX_CALLERS) {
            callers.insert(address.to_owned());
        }
        self.repeat();
    }

    /// Resolves when hello is to be said before the next turn.
    pub(super) fn wanted(&self) -> Notified<'_> {
        self.wanted.notified()
    }

    /// The callers that wait to be said hello to, once.
    pub(super) fn take_callers(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.callers.lock())
    }

    /// This process did not refuse this node.
    pub(super) fn has_met(&self, id: NodeId, run: Run) {
        self.introduced.lock().insert(id, run);
    }

    /// These members have answered, and no others.
    pub(super) fn have_answered(&self, members: BTreeSet<NodeId>) {
        *self.reachable.lock() = members;
    }

    /// The members that answered last.
    pub(crate) fn reachable(&self) -> BTreeSet<NodeId> {
        self.reachable.lock().clone()
    }

    /// Why this process must not go on as this node, as soon as it is told so.
    pub(crate) fn refused(&self) -> watch::Receiver<Option<String>> {
        self.refused.subscribe()
    }

    /// This process must not go on as this node.
    pub(super) fn give_up(&self, why: String) {
        tracing::error!(%why, "the cluster rejected this node");
        self.refused.send_if_modified(|refused| {
            let is_first = refused.is_none();
            refused.get_or_insert(why);
            is_first
        });
    }
}
