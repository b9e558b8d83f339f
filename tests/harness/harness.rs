//! Test harness that runs real nodes. Each node is a child process of the built binary, with its
//! own loopback address and directory, and is killed when the test ends.
//!
//! A test target includes it with `#[path = "../harness/harness.rs"] mod harness;`. When a test
//! fails, the harness prints the tail of each node's log and keeps its directory.

#![allow(dead_code, unused_imports, reason = "each target uses its own part of the harness")]

#[path = "address.rs"]
mod address;
#[path = "client.rs"]
mod client;
#[path = "cluster.rs"]
mod cluster;
#[path = "command.rs"]
mod command;
#[path = "connection_pool.rs"]
mod connection_pool;
#[path = "exchange_log.rs"]
mod exchange_log;
#[path = "grpc.rs"]
mod grpc;
#[path = "init_cluster.rs"]
mod init_cluster;
#[path = "node.rs"]
mod node;
#[path = "raft_state.rs"]
mod raft_state;
#[path = "rng.rs"]
mod rng;
#[path = "staged_change.rs"]
mod staged_change;
#[path = "wait.rs"]
mod wait;
#[path = "webhook_faults.rs"]
mod webhook_faults;
#[path = "webhook_receiver.rs"]
mod webhook_receiver;
#[path = "writers.rs"]
mod writers;

pub(crate) use address::free_addresses;
pub(crate) use client::{Client, Key, ListenEntry, Outcome, ReadConsistency, TestResponse};
pub(crate) use cluster::Cluster;
pub(crate) use command::{
    CommandOutput, cluster_command, cluster_status, on_terminal, quorate, quorate_with,
};
pub(crate) use grpc::{GrpcClient, GrpcMessage, payload};
pub(crate) use init_cluster::InitCluster;
pub(crate) use node::{Node, Options, QUORATE, clear_quorate_env, signal};
pub(crate) use raft_state::{PeerState, RaftState, Role};
pub(crate) use rng::TestRng;
pub(crate) use staged_change::StagedChange;
pub(crate) use wait::{READY_TIMEOUT, assert_holds, timed, wait_until, wait_until_eq, within};
pub(crate) use webhook_faults::deliver_through_faults;
pub(crate) use webhook_receiver::{RECEIVER_BODY, ReceivedEvent, ReceiverMode, WebhookReceiver};
pub(crate) use writers::{WriteHistory, Writers};
