//! Counts the connected clients and the instances that revoking a user's credentials would affect.

use std::collections::HashSet;
use std::time::Duration;

use quorate_core::model::kv::Table;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use crate::auth::records::{self, ApiToken};
use crate::domain::clients::item::ItemName;
use crate::domain::clients::model::facts::{credential_id, registrant_id};
use crate::domain::clients::model::listing::{self, ListReports, ListScope, ListTarget};
use crate::domain::clients::model::process::{ClientProcess, ReportedChannel};
use crate::domain::clients::model::processes;
use crate::domain::operation::peer_query::ClientSelection;
use crate::platform::blocking;

/// Timeout for a round of reports. If a node is down, all rounds take 1.5 s, so that the CLI and the
/// console get the counts of the other nodes within the 2 s for which they wait.
const PEER_TIMEOUT: Duration = Duration::from_millis(1200);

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
    let target = ListTarget::Selected(ClientSelection::Name(user.clone()));
    let scope = ListScope { target, has_logins: false, finds_outdated: false };
    let ListReports { mut reports, silent_nodes, .. } =
        Box::pin(listing::collect(node, &scope, PEER_TIMEOUT)).await;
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
    let mut ids = HashSet::new();
    let mut registered = HashSet::<&ItemName>::new();
    for channel in channels {
        ids.insert(channel.id);
        registered.extend(channel.services());
    }
    // A report lists only some instances of a channel, but every node's registry has them all.
    let mut instances = HashSet::new();
    for service in registered.into_iter().filter_map(ItemName::service_key) {
        for (client, published) in node.naming().publishers(&service) {
            if ids.contains(&registrant_id(&client, &service)) {
                let own = published.iter().map(|it| (service.clone(), it.instance_address()));
                instances.extend(own);
            }
        }
    }
    ClientCounts { clients: clients.count(), instances: instances.len() }
}
