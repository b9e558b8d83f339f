//! Queries between nodes that bypass Raft, such as listing a node's listeners. This module only
//! transports them; the server defines their meaning through [`Answerer`].

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use crate::peer::wire;
use crate::peers::Peers;
use crate::types::{Member, NodeId};

/// A handler for queries from other nodes.
pub trait Answerer: Send + Sync {
    /// Returns the response to a query, or a description of the failure.
    fn answer(&self, question: Bytes) -> Answering;
}

/// A pending response to a query.
pub type Answering = Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>;

/// This node's query handler, once the server has registered one.
#[derive(Default)]
pub(crate) struct Answers(OnceLock<Arc<dyn Answerer>>);

impl fmt::Debug for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answers").finish_non_exhaustive()
    }
}

impl Answers {
    /// Registers the handler. Later calls have no effect.
    pub(crate) fn come_from(&self, answerer: Arc<dyn Answerer>) {
        drop(self.0.set(answerer));
    }

    /// Runs a query on this node.
    pub(crate) async fn to(&self, question: Bytes) -> Result<Bytes, String> {
        match self.0.get() {
            Some(answerer) => answerer.answer(question).await,
            None => Err("the node is not ready for peer queries".to_owned()),
        }
    }
}

impl Peers {
    /// Sends a query to every other member and waits for each response until the deadline.
    pub(crate) async fn ask_all(
        &self,
        question: &Bytes,
        deadline: Instant,
    ) -> Vec<(NodeId, Result<Bytes, String>)> {
        let others = self.others();
        self.keep_only(&others);
        let asked = others.into_iter().map(|(id, member, _)| async move {
            (id, self.ask(id, &member, (question.clone(), false), deadline).await)
        });
        join_all(asked).await
    }

    /// Sends a query to one member. `is_of_instances` routes it to the ephemeral instance sync
    /// instead of the server's handler.
    pub(crate) async fn ask_member(
        &self,
        id: NodeId,
        question: Bytes,
        is_of_instances: bool,
        deadline: Instant,
    ) -> Result<Bytes, String> {
        let member = self.members().into_iter().find(|(member, ..)| *member == id);
        let (_, member, _) = member.ok_or("the node is not a cluster member")?;
        self.ask(id, &member, (question, is_of_instances), deadline).await
    }

    async fn ask(
        &self,
        id: NodeId,
        member: &Member,
        (question, is_of_instances): (Bytes, bool),
        deadline: Instant,
    ) -> Result<Bytes, String> {
        let mut client = self.client_of(id, member)?;
        let mut request = tonic::Request::new(wire::AskRequest { question, is_of_instances });
        request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        match timeout_at(deadline, client.ask(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner().answer),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err("request timed out".to_owned()),
        }
    }
}
