//! Queries between nodes that bypass Raft, such as listing a node's listeners. This module only
//! transports them; the server defines their meaning through [`PeerQueryHandler`].

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::pool::PeerPool;
use super::wire;
use crate::types::{Member, NodeId};

/// A handler for queries from other nodes.
pub trait PeerQueryHandler: Send + Sync {
    /// Returns the response to a query, or a description of the failure.
    fn handle(&self, query: Bytes) -> QueryFuture;
}

/// A pending response to a query.
pub type QueryFuture = Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>;

/// This node's query handler, once the server has registered one.
#[derive(Default)]
pub(crate) struct QueryHandlerSlot(OnceLock<Arc<dyn PeerQueryHandler>>);

impl fmt::Debug for QueryHandlerSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answers").finish_non_exhaustive()
    }
}

impl QueryHandlerSlot {
    /// Registers the handler. Later calls have no effect.
    pub(crate) fn set_handler(&self, handler: Arc<dyn PeerQueryHandler>) {
        drop(self.0.set(handler));
    }

    /// Runs a query on this node.
    pub(crate) async fn handle_query(&self, query: Bytes) -> Result<Bytes, String> {
        match self.0.get() {
            Some(handler) => handler.handle(query).await,
            None => Err("the node is not ready for peer queries".to_owned()),
        }
    }
}

impl PeerPool {
    /// Sends a query to every other member and waits for each response until the deadline.
    pub(crate) async fn query_all(
        &self,
        query: &Bytes,
        deadline: Instant,
    ) -> Vec<(NodeId, Result<Bytes, String>)> {
        let others = self.others();
        self.retain_clients(&others);
        let requests = others.into_iter().map(|(id, member, _)| async move {
            (id, self.send_query(id, &member, (query.clone(), false), deadline).await)
        });
        join_all(requests).await
    }

    /// Sends a query to one member. `is_instance_sync` routes it to the ephemeral instance sync
    /// instead of the server's handler.
    pub(crate) async fn query_member(
        &self,
        id: NodeId,
        query: Bytes,
        is_instance_sync: bool,
        deadline: Instant,
    ) -> Result<Bytes, String> {
        let member = self.members().into_iter().find(|(member, ..)| *member == id);
        let (_, member, _) = member.ok_or("the node is not a cluster member")?;
        self.send_query(id, &member, (query, is_instance_sync), deadline).await
    }

    async fn send_query(
        &self,
        id: NodeId,
        member: &Member,
        (query, is_instance_sync): (Bytes, bool),
        deadline: Instant,
    ) -> Result<Bytes, String> {
        let mut client = self.client_for(id, member)?;
        let mut request = tonic::Request::new(wire::AskRequest {
            question: query,
            is_of_instances: is_instance_sync,
        });
        request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        match timeout_at(deadline, client.ask(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner().answer),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err("request timed out".to_owned()),
        }
    }
}
