//! Questions from node to node that are no part of the agreement, such as who listens at a node.
//! What they mean is the edge's affair ([`Answerer`]); here they are carried.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use crate::peer::wire;
use crate::peers::Peers;
use crate::types::{Member, NodeId};

/// Answers what other nodes ask.
pub trait Answerer: Send + Sync {
    /// The answer to a question; the error says why there is none.
    fn answer(&self, question: Bytes) -> Answering;
}

/// An answer that is being made.
pub type Answering = Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>;

/// Who answers here, once that is said.
#[derive(Default)]
pub(crate) struct Answers(OnceLock<Arc<dyn Answerer>>);

impl fmt::Debug for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answers").finish_non_exhaustive()
    }
}

impl Answers {
    /// Says who answers. Once; a second call changes nothing.
    pub(crate) fn come_from(&self, answerer: Arc<dyn Answerer>) {
        drop(self.0.set(answerer));
    }

    /// The answer of this node.
    pub(crate) async fn to(&self, question: Bytes) -> Result<Bytes, String> {
        match self.0.get() {
            Some(answerer) => answerer.answer(question).await,
            None => Err("the node is not ready for peer queries".to_owned()),
        }
    }
}

impl Peers {
    /// Asks all other members the same, and waits for each until the deadline.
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

    /// Asks one member something of instances, or what the edge has asked.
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
