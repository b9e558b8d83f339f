//! Counts the connected clients and the instances that revoking a user's credentials would affect.

use std::collections::HashSet;
use std::time::Duration;

use quorate_core::model::kv::Table;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::auth::records::{self, ApiToken};
use crate::domain::clients::model::facts::{credential_id, registrant_id};
use crate::domain::clients::model::process::{ClientProcess, ReportedChannel};
use crate::domain::clients::model::{processes, reports};
use crate::domain::operation::peer_query::ClientScope;
use crate::platform::blocking;

/// Shorter than the 2 s for which the CLI and the console wait, so that they get the counts of the
/// other nodes if one is down.
const PEER_TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClientCounts {
    /// The processes that have a connection, a long poll or an instance with heartbeats.
    pub clients: usize,
    /// Their ephemeral instances.
    pub instances: usize,
}

/// The response of `GET /quorate/v1/access/clients`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AffectedClients {
    /// The clients that disabling or deleting the user affects.
    pub all: ClientCounts,
    /// The clients that a password change without an overlap affects. The user's other API tokens
    /// stay valid.
    pub with_password: ClientCounts,
    /// Whether a node did not respond, or a size limit left out clients.
    pub is_partial: bool,
}

/// Counts the clients of a local user on all nodes.
pub(crate) async fn count(node: &Node, user: String) -> AffectedClients {
    let deadline = Instant::now() + PEER_TIMEOUT;
    let (mut reports, silent_nodes) = reports(node, ClientScope::All, None, Some(deadline)).await;
    let is_partial = silent_nodes > 0 || reports.iter().any(|report| report.is_cut);
    let node = node.clone();
    blocking::run(move || {
        // An LDAP or OIDC user can have the same name. Its credential has no ID.
        let external = Some(credential_id(""));
        for report in &mut reports {
            let channels = &mut report.channels;
            channels.retain(|it| it.identity.user == user && it.credential != external);
        }
        let processes = processes(&node, reports);
        let state = node.store().snapshot();
        let tokens: HashSet<_> = records::all::<ApiToken>(&state, Table::Token)
            .filter(|(_, token, _)| token.user == user && !token.is_password)
            .map(|(id, ..)| Some(credential_id(id)))
            .collect();
        AffectedClients {
            all: count_open(&node, &processes, |_| true),
            with_password: count_open(&node, &processes, |it| !tokens.contains(&it.credential)),
            is_partial,
        }
    })
    .await
}

fn count_open(
    node: &Node,
    processes: &[ClientProcess],
    is_affected: impl Fn(&ReportedChannel) -> bool,
) -> ClientCounts {
    let is_counted = |channel: &&ReportedChannel| channel.is_open() && is_affected(channel);
    let clients = processes.iter().filter(|it| it.channels.iter().any(|it| is_counted(&it)));
    let channels = processes.iter().flat_map(|process| &process.channels).filter(is_counted);
    let ids: HashSet<u64> = channels.map(|channel| channel.id).collect();
    // A report lists only some instances of a channel, but every node's registry has them all.
    let mut instances = HashSet::new();
    for (client, _, service, published) in node.naming().published(None) {
        if ids.contains(&registrant_id(&client, &service)) {
            instances.extend(published.iter().map(|it| (service.clone(), it.instance_address())));
        }
    }
    ClientCounts { clients: clients.count(), instances: instances.len() }
}
