//! What nodes ask each other beside the agreement, as JSON: a question that a node does not know is
//! an error there, and its asker goes on without it.

use bytes::Bytes;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::audit::AuditFilter;
use crate::machine;

/// A question. Keys are those of records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
    /// [`crate::operations::listeners::Claims`]
    ListenersOfKey(String),
    /// [`crate::operations::listeners::Claims`]
    ListenersOfIp(String),
    /// [`crate::operations::listeners::Counts`] of each.
    CountListeners(Vec<String>),
    /// The same, once this node has told its listeners of a revision.
    CountListenersAt {
        /// Which keys.
        keys: Vec<String>,
        /// Which revision.
        revision: u64,
    },
    /// [`crate::operations::listeners::Counts`]
    AffectedListeners {
        /// Which key.
        key: String,
        /// Of the new content.
        md5: String,
        /// Kind and expression of a gray release's rule.
        rule: Option<(String, String)>,
    },
    /// [`crate::operations::clients::Listening`]
    ClientsOfKey {
        /// Which key.
        key: String,
        /// Most clients that are listed.
        most: usize,
    },
    /// What clients at an address say of themselves: a map of theirs.
    ClientMetrics {
        /// The address.
        ip: String,
        /// `dataId+group+namespace`
        key: Option<String>,
    },
    /// Who subscribed to a service here.
    Subscribers(ServiceKey),
    /// Somebody removed a service, which has no instances.
    RemoveService(ServiceKey),
    /// Who was refused there, or would have been.
    Refusals,
    /// When credentials were used last there: a map of their ids, in seconds since 1970.
    Uses,
    /// What its audit files have.
    Audit(AuditFilter),
    /// Whether they are whole.
    CheckAudit,
    /// The connections of gRPC clients by their ids.
    Connections,
    /// [`Load`]
    Load,
    /// Tells one gRPC client to connect elsewhere: whether there is one.
    Reset {
        /// Of its connection.
        id: String,
        /// Where to.
        redirect: Option<String>,
    },
    /// Tells gRPC clients to connect elsewhere until so many are left.
    ReloadTo {
        /// Which node is meant.
        node: u64,
        /// Connections that may stay.
        count: usize,
        /// Where to.
        redirect: Option<String>,
    },
}

/// How much a node has to do.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) node: u64,
    /// Where its HTTP is.
    pub(crate) address: String,
    /// gRPC connections.
    pub(crate) connections: usize,
    /// Of the machine over a minute, as it says it.
    pub(crate) load: String,
    /// Share of the machine's processors in use.
    #[serde(default = "machine::unknown")]
    pub(crate) cpu: f64,
}

/// The answer of this node and, given until when, those of all others; who does not answer by then is
/// left out.
pub(crate) async fn ask_all<T: DeserializeOwned>(
    node: &Node,
    question: Question,
    others_until: Option<Instant>,
) -> Vec<T> {
    ask_and_count(node, question, others_until).await.0
}

/// The same, and how many did not answer.
pub(crate) async fn ask_and_count<T: DeserializeOwned>(
    node: &Node,
    question: Question,
    others_until: Option<Instant>,
) -> (Vec<T>, usize) {
    let Ok(asked) = serde_json::to_vec(&question).map(Bytes::from) else { return (Vec::new(), 0) };
    let others = async {
        match others_until {
            Some(deadline) => node.ask_others(&asked, deadline).await,
            None => Vec::new(),
        }
    };
    let here = async {
        match others_until {
            Some(deadline) => timeout_at(deadline, node.ask_here(asked.clone()))
                .await
                .map_err(|late| late.to_string())?,
            None => node.ask_here(asked.clone()).await,
        }
    };
    let (here, others) = tokio::join!(here, others);
    let asked_others = others.len();
    let mut answers = Vec::from_iter(here);
    for (id, answer) in others {
        match answer {
            Ok(answer) => answers.push(answer),
            Err(why) => tracing::debug!(node = format!("{id:016x}"), why, "peer query failed"),
        }
    }
    let asked = asked_others + 1;
    let answers: Vec<T> =
        answers.iter().filter_map(|answer| serde_json::from_slice(answer).ok()).collect();
    let silent = asked - answers.len();
    (answers, silent)
}
