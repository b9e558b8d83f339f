//! Handlers for the peer queries that other nodes send to this node ([`ask`](crate::ask)).

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::kind::gray::Rule;
use quorate_core::time::Revision;
use quorate_raft::ask::{Answerer, Answering};
use quorate_raft::node::Node;

use crate::ask::{Load, Question};
use crate::grpc::Server;
use crate::machine;
use crate::operations::{audit, clients, listeners};

/// The peer query handler of this node.
pub(crate) struct Answers {
    pub(crate) node: Node,
    pub(crate) server: Server,
}

impl Answerer for Answers {
    fn answer(&self, question: Bytes) -> Answering {
        let (node, server) = (self.node.clone(), self.server.clone());
        Box::pin(async move {
            let question = serde_json::from_slice(&question).map_err(|error| error.to_string())?;
            let answer = answer(&node, &server, question).await?;
            answer.map(Bytes::from).map_err(|error| error.to_string())
        })
    }
}

async fn answer(
    node: &Node,
    server: &Server,
    question: Question,
) -> Result<serde_json::Result<Vec<u8>>, String> {
    let key = |text: String| GroupKey::from_record(&text).map_err(|error| error.to_string());
    Ok(match question {
        Question::ListenersOfKey(of) => {
            serde_json::to_vec(&listeners::of_key_here(node, &key(of)?))
        }
        Question::ListenersOfIp(ip) => serde_json::to_vec(&listeners::of_ip_here(node, &ip)),
        Question::CountListeners(keys) => {
            let keys = keys.into_iter().map(key).collect::<Result<Vec<_>, _>>()?;
            server.app().fetched.watch(&keys);
            serde_json::to_vec(&listeners::count_here(node, &keys))
        }
        Question::CountListenersAt { keys, revision } => {
            let keys = keys.into_iter().map(key).collect::<Result<Vec<_>, _>>()?;
            listeners::told(node, Revision(revision)).await?;
            let mut counts = listeners::count_here(node, &keys);
            for (key, counts) in keys.iter().zip(&mut counts) {
                server.app().fetched.count(key, Revision(revision), counts);
            }
            serde_json::to_vec(&counts)
        }
        Question::AffectedListeners { key: of, md5, rule } => {
            let md5 = Md5::parse(&md5).ok_or("invalid MD5 in peer query")?;
            let rule = rule.map(|(kind, expression)| match kind.as_str() {
                "tag" => Rule::Tag(expression.into()),
                _ => Rule::Beta(expression.into()),
            });
            serde_json::to_vec(&listeners::affected_here(node, &key(of)?, md5, rule))
        }
        Question::ClientsOfKey { key: of, most } => {
            serde_json::to_vec(&clients::here(node, &key(of)?, most))
        }
        Question::ClientMetrics { ip, key } => {
            serde_json::to_vec(&server.client_metrics(&ip, key.as_deref()).await)
        }
        Question::Refusals => {
            let refusals = Arc::clone(&server.app().access.refusals);
            let read = tokio::task::spawn_blocking(move || refusals.list());
            let read = read.await.map_err(|error| error.to_string())?;
            serde_json::to_vec(&read.map_err(|error| error.to_string())?)
        }
        Question::Uses => serde_json::to_vec(&server.app().access.uses()),
        Question::Audit(wanted) => {
            let audit = Arc::clone(&server.app().audit);
            // Wait until the events recorded before this query are in the files.
            audit.written().await;
            let read = tokio::task::spawn_blocking(move || audit::here(&audit, &wanted));
            serde_json::to_vec(&read.await.map_err(|error| error.to_string())??)
        }
        Question::CheckAudit => {
            let (node, audit) = (node.clone(), Arc::clone(&server.app().audit));
            audit.written().await;
            let read = tokio::task::spawn_blocking(move || audit::checked_here(&node, &audit));
            serde_json::to_vec(&read.await.map_err(|error| error.to_string())??)
        }
        Question::Subscribers(service) => {
            serde_json::to_vec(&server.app().naming.subscriptions.of(&service))
        }
        Question::RemoveService(service) => {
            node.naming().remove_service(&service);
            serde_json::to_vec(&())
        }
        Question::Connections => serde_json::to_vec(&server.rows()),
        Question::Load => serde_json::to_vec(&load(node, server)),
        Question::Reset { id, redirect } => {
            serde_json::to_vec(&server.reset(&id, redirect.as_deref()))
        }
        Question::ReloadTo { node: meant, count, redirect } => {
            if meant == node.status().id {
                server.reload_to(count, redirect.as_deref());
            }
            serde_json::to_vec(&())
        }
    })
}

fn load(node: &Node, server: &Server) -> Load {
    let status = node.status();
    let myself = status.members.iter().find(|member| member.id == status.id);
    Load {
        node: status.id,
        address: myself.map(|myself| myself.member.http.clone()).unwrap_or_default(),
        connections: server.count(),
        load: machine::load().to_string(),
        cpu: server.app().naming.cpu.share(),
    }
}
