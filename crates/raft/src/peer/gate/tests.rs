//! Tests of the peer port of a single node without a cluster secret.

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use prometheus_client::registry::Registry;
use quorate_core::codec::encode_command;
use quorate_core::command::Command;
use quorate_core::time::Revision;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use super::AuthEnforcement;
use crate::host::Host;
use crate::log::{LogOptions, LogStore};
use crate::membership::incarnations::Incarnation;
use crate::node::Node;
use crate::node::connection_limit::ConnectionLimiter;
use crate::node::recovery::tests::settings;
use crate::node::settings::NodeSettings;
use crate::node::timing::Timing;
use crate::peer::{Client, Credentials, client, generated};
use crate::types::{Entry, Member, log_id, term_of};

const TIMEOUT: Duration = Duration::from_secs(20);
const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_secs(60),
    election_max: Duration::from_secs(120),
};

/// Starts a node, and returns it with a client that presents its cluster ID, if it has one.
async fn start(settings: NodeSettings) -> (Node, impl Fn(&Node) -> Client) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = listener.local_addr().unwrap().to_string();
    let Timing { heartbeat, election_min, election_max } = TIMING;
    let settings = NodeSettings {
        local_member: Member { peer: peer.clone(), ..Member::default() },
        heartbeat,
        election_min,
        election_max,
        snapshot_threshold_bytes: u64::MAX,
        snapshot_interval: Duration::from_hours(1),
        ..settings
    };
    let limiter = ConnectionLimiter::new(16, 16);
    let node = Node::start(settings, listener, limiter, &mut Registry::default()).await.unwrap();
    let credentials = Credentials {
        node_id: 7,
        incarnation: Incarnation { starts: 1, nonce: 1 },
        address: "".into(),
        secrets: Vec::new().into(),
        security: None,
        releases: Default::default(),
        host: Host::default(),
        timing: TIMING,
    };
    let connect = move |node: &Node| {
        client(&peer, &credentials, node.status().cluster_id, Some(node.id())).unwrap()
    };
    (node, connect)
}

async fn write(node: &Node) -> Revision {
    node.propose(Command::Checkpoint, Instant::now() + TIMEOUT).await.unwrap().revision
}

async fn append_uncommitted_entry(data_dir: &Path) {
    let (mut log, handle) = LogStore::open(&data_dir.join("raft"), LogOptions::default()).unwrap();
    let last = handle.last_log_id().unwrap();
    let log_id = log_id(term_of(&last), last.index + 1);
    log.append([Entry { log_id, payload: EntryPayload::Blank }], IOFlushed::noop()).await.unwrap();
    handle.shutdown();
}

#[tokio::test]
async fn open_connection_and_stream_are_rejected_once_mode_is_enforced() {
    static IS_ENFORCED: AtomicBool = AtomicBool::new(false);
    let dir = tempfile::tempdir().unwrap();
    let read_enforcement = |_: &_, _| {
        if IS_ENFORCED.load(Ordering::SeqCst) { AuthEnforcement::On } else { AuthEnforcement::Off }
    };
    let (node, connect) = start(NodeSettings { read_enforcement, ..settings(dir.path()) }).await;
    let before = write(&node).await;
    let mut client = connect(&node);
    let hello = generated::HelloRequest {
        node_id: 7,
        cluster_id: node.status().cluster_id,
        run: Some(generated::Run { starts: 1, nonce: 1, ..Default::default() }),
        ..Default::default()
    };
    client.hello(hello).await.unwrap();
    let (requests, queue) = mpsc::channel(1);
    let mut replies = client.forward(ReceiverStream::new(queue)).await.unwrap().into_inner();
    let request = |sequence| {
        let command = encode_command(&Command::Checkpoint);
        let proposal = generated::Proposal { nonce: 1, sequence, floor: 0, command };
        generated::ForwardRequest { proposals: vec![proposal] }
    };
    requests.send(request(1)).await.unwrap();
    let forwarded = Revision(before.0 + 1);
    node.wait_revision(forwarded, Instant::now() + TIMEOUT).await.unwrap();

    IS_ENFORCED.store(true, Ordering::SeqCst);
    requests.send(request(2)).await.unwrap();
    let ended = timeout(TIMEOUT, replies.message()).await.expect("the stream ends");
    assert!(!matches!(ended, Ok(Some(_))), "{ended:?}");
    assert_eq!(write(&node).await, Revision(forwarded.0 + 1));
    let rejected = [
        client.hello(generated::HelloRequest::default()).await.unwrap_err(),
        client.join(generated::JoinRequest::default()).await.unwrap_err(),
        client.ask(generated::AskRequest::default()).await.unwrap_err(),
    ];
    assert_eq!(rejected.map(|it| it.code()), [Code::PermissionDenied; 3]);

    IS_ENFORCED.store(false, Ordering::SeqCst);
    client.ping(generated::PingRequest {}).await.unwrap();
    node.stop().await;
}

#[tokio::test]
async fn pending_mode_rejects_calls_unless_node_needs_peers() {
    for (join_only, expected) in [(false, Some(Code::Unavailable)), (true, None)] {
        let dir = tempfile::tempdir().unwrap();
        let read_enforcement = |_: &_, _| AuthEnforcement::Pending;
        let (node, connect) =
            start(NodeSettings { join_only, read_enforcement, ..settings(dir.path()) }).await;
        let reply = connect(&node).ping(generated::PingRequest {}).await;
        assert_eq!(reply.err().map(|it| it.code()), expected);
        node.stop().await;
    }
}

#[tokio::test]
async fn calls_are_rejected_until_log_is_replayed() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _) = start(settings(dir.path())).await;
    write(&node).await;
    node.stop().await;
    let copy = tempfile::tempdir().unwrap();
    // The stopped node may still hold its lock.
    let mut cp = std::process::Command::new("cp");
    assert!(cp.arg("-a").arg(dir.path().join(".")).arg(copy.path()).status().unwrap().success());
    append_uncommitted_entry(copy.path()).await;
    // A peer that does not respond delays the election that commits the entry.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let peers = vec![silent.local_addr().unwrap().to_string()];
    let (node, connect) = start(NodeSettings { peers, ..settings(copy.path()) }).await;
    node.wait_for_members().await;
    let status = connect(&node).ping(generated::PingRequest {}).await.unwrap_err();
    assert!(status.message().contains("does not know its auth mode"), "{status}");
    node.stop().await;
}
