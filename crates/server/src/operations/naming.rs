//! Services and their instances, whatever the dialect. Ephemeral instances are written
//! to this node's registry and are there at once; what the cluster agrees upon is written to cells.

pub(crate) mod agreed;
pub(crate) mod clients;
pub(crate) mod found;
pub(crate) mod health;
pub(crate) mod instances;
pub(crate) mod services;
pub(crate) mod several;
pub(crate) mod switches;

use hyper::StatusCode;
use quorate_core::command::{Command, Reply};
use quorate_core::kind::cell::CellWrite;
use quorate_core::naming::ServiceKey;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::config::propose;
use crate::failure::{Failure, Subject};

/// Why something of naming is not done: the reference's own code and text, or a failed write.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NamingError {
    /// Refused by a rule.
    #[error("{text}")]
    Refused {
        /// The HTTP status.
        status: StatusCode,
        /// The reference's code.
        code: NamingCode,
        /// For the client.
        text: String,
    },
    /// The cluster did not agree.
    #[error(transparent)]
    Failed(#[from] Failure),
}

/// Codes of naming with their texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NamingCode {
    NotFound,
    Weight,
    Metadata,
    NoInstance,
    Instance,
    Selector,
    ServiceExists,
    NoService,
    ServiceInUse,
    Server,
}

impl NamingCode {
    /// Number and text.
    pub(crate) const fn row(self) -> (u32, &'static str) {
        match self {
            Self::NotFound => (20004, "resource not found"),
            Self::Weight => (21001, "weight error"),
            Self::Metadata => (21002, "instance metadata error"),
            Self::NoInstance => (21003, "instance not found"),
            Self::Instance => (21004, "instance error"),
            Self::Selector => (21006, "selector error"),
            Self::ServiceExists => (21007, "service already exist"),
            Self::NoService => (21008, "service not exist"),
            Self::ServiceInUse => (21009, "service delete failure"),
            Self::Server => (30000, "server error"),
        }
    }
}

impl NamingError {
    /// 400 with a code.
    pub(crate) fn new(code: NamingCode, text: impl Into<String>) -> Self {
        Self::Refused { status: StatusCode::BAD_REQUEST, code, text: text.into() }
    }

    /// 404 with a code.
    pub(crate) fn not_found(code: NamingCode, text: impl Into<String>) -> Self {
        Self::Refused { status: StatusCode::NOT_FOUND, code, text: text.into() }
    }

    /// What the reference throws in the middle of its work: its text says so.
    pub(crate) fn thrown(text: &str) -> Self {
        Self::new(NamingCode::Server, format!("errCode: 400, errMsg: {text} "))
    }
}

/// Checks and writes cells, all or none.
async fn write_cells(
    node: &Node,
    service: &ServiceKey,
    writes: Vec<CellWrite>,
    deadline: Instant,
) -> Result<Reply, Failure> {
    let subject = Subject::Service(service.clone());
    propose(node, subject, Command::WriteCells(writes), deadline).await
}
