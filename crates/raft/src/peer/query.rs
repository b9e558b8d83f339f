//! Queries between nodes that bypass Raft, such as listing a node's listeners. This module only
//! transports them; the server defines their meaning through [`PeerQueryHandler`].

use std::error::Error;
use std::fmt;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::connector::ReceivedBytes;
use super::generated;
use super::pool::{ClientPurpose, ClusterMember, PeerPool};
use crate::error::PeerQueryError;
use crate::types::{Member, NodeId};

/// A handler for queries from other nodes.
pub trait PeerQueryHandler: Send + Sync {
    /// Returns the response to a query, or an error whose message is sent to the caller.
    fn handle(&self, query: Bytes) -> QueryFuture;
}

/// A pending response to a query.
pub type QueryFuture =
    Pin<Box<dyn Future<Output = Result<Bytes, Box<dyn Error + Send + Sync>>> + Send>>;

/// This node's query handler, once the server has registered one.
#[derive(Default)]
pub(crate) struct QueryHandlerSlot(OnceLock<Arc<dyn PeerQueryHandler>>);

impl fmt::Debug for QueryHandlerSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryHandlerSlot").finish_non_exhaustive()
    }
}

impl QueryHandlerSlot {
    /// Registers the handler. Later calls have no effect.
    pub(crate) fn set_handler(&self, handler: Arc<dyn PeerQueryHandler>) {
        drop(self.0.set(handler));
    }

    /// Runs a query on this node.
    pub(crate) async fn handle_query(&self, query: Bytes) -> Result<Bytes, PeerQueryError> {
        match self.0.get() {
            Some(handler) => handler.handle(query).await.map_err(PeerQueryError::Handler),
            None => Err(PeerQueryError::NotReady),
        }
    }
}

impl PeerPool {
    /// Sends a query to every other member and waits for each response until the deadline.
    pub(crate) async fn query_all(
        &self,
        query: &Bytes,
        deadline: Instant,
    ) -> Vec<(NodeId, Result<Bytes, PeerQueryError>)> {
        let others = self.others();
        self.retain_clients(&others);
        let requests = others.into_iter().map(|ClusterMember { id, member, .. }| async move {
            let request = generated::AskRequest { question: query.clone(), is_of_instances: false };
            (id, self.send_query(id, &member, request, deadline).await)
        });
        join_all(requests).await
    }

    /// Sends an ephemeral instance sync request to one member, and returns its response. The request
    /// fails only if nothing arrives for `idle_timeout`, so a response of any size can cross a slow
    /// link. `on_bytes` gets the number of bytes that have arrived.
    pub(crate) async fn query_instances(
        &self,
        id: NodeId,
        query: Bytes,
        idle_timeout: Duration,
        on_bytes: impl Fn(u64),
    ) -> Result<Bytes, PeerQueryError> {
        let member = self.members().into_iter().find(|it| it.id == id);
        let member = member.ok_or(PeerQueryError::NotMember)?.member;
        let mut client = self.cached_client(id, &member, ClientPurpose::Instances)?;
        let (counter, mut received) = watch::channel(0);
        let mut request =
            tonic::Request::new(generated::AskRequest { question: query, is_of_instances: true });
        // This timeout ends with the response's headers.
        request.set_timeout(idle_timeout);
        request.extensions_mut().insert(ReceivedBytes(counter));
        let mut call = pin!(client.ask(request));
        loop {
            tokio::select! {
                biased;
                reply = &mut call => {
                    let answer = reply?.into_inner().answer;
                    on_bytes(*received.borrow());
                    return Ok(answer);
                }
                Ok(()) = received.changed() => on_bytes(*received.borrow()),
                () = sleep(idle_timeout) => return Err(PeerQueryError::TimedOut),
            }
        }
    }

    async fn send_query(
        &self,
        id: NodeId,
        member: &Member,
        request: generated::AskRequest,
        deadline: Instant,
    ) -> Result<Bytes, PeerQueryError> {
        let mut client = self.client_for(id, member)?;
        let mut request = tonic::Request::new(request);
        request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        let reply = timeout_at(deadline, client.ask(request)).await;
        Ok(reply.map_err(|_| PeerQueryError::TimedOut)??.into_inner().answer)
    }
}
