//! Nacos's Raft operations API. Nacos has several Raft groups, and all of them map to Quorate's
//! single group.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use hyper::StatusCode;
use quorate_raft::membership::{MembershipChange, MembershipError};
use quorate_raft::types::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::super::response::{PLAIN_JSON, Response, json};
use crate::api::http::response::audit_subject::FailedMarker;
use crate::api::state::App;
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::form::{Form, FormParams};

/// Timeout for a membership change, which may need an election and two commits.
pub(in crate::api::http) const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason a command failed.
#[derive(Debug, thiserror::Error)]
enum RaftCommandError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the request body must be JSON or a URL-encoded form")]
    Form,
    #[error("not this raft group : {0}")]
    UnknownGroup(String),
    #[error("Not support command : {0}")]
    UnknownCommand(String),
    #[error("no cluster member has the peer address {0}")]
    UnknownMember(String),
    #[error("value must list at least one peer address")]
    NoPeers,
    #[error(
        "doSnapshot applies only to the node that receives it ({local}); send the request to {requested}"
    )]
    OtherNode { local: String, requested: String },
    #[error(
        "resetPeers is not supported because it could create a second cluster; use `quorate cluster recover` instead"
    )]
    ResetPeers,
    #[error(transparent)]
    Snapshot(std::io::Error),
    #[error(transparent)]
    Membership(#[from] MembershipError),
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RaftCommandForm {
    group_id: Option<String>,
    command: Option<String>,
    #[serde(default)]
    value: String,
}

impl RaftCommandForm {
    /// Parses JSON, or the form that the Nacos maintainer client sends.
    fn read(body: &[u8]) -> Result<Self, RaftCommandError> {
        if body.trim_ascii_start().starts_with(b"{") {
            return Ok(bounded_json::parse(body, REQUEST_MEMORY)?);
        }
        let unreadable = |_| RaftCommandError::Form;
        let params = FormParams::parse("", Form::UrlEncoded(body)).map_err(unreadable)?;
        let text =
            |name| params.first(name).map_err(unreadable).map(|text| text.map(Cow::into_owned));
        let value = text("value")?.unwrap_or_default();
        Ok(Self { group_id: text("groupId")?, command: text("command")?, value })
    }
}

/// The response envelope of v1 and v2.
#[derive(Serialize)]
struct RestResult {
    code: u32,
    message: Option<String>,
    data: Option<()>,
}

#[derive(Serialize)]
struct Success {
    code: u32,
    message: &'static str,
    data: Option<()>,
}

/// Nacos's Raft group names. All are aliases for the same group.
const GROUPS: [&str; 4] = [
    "nacos_config",
    "naming_persistent_service_v2",
    "naming_service_metadata",
    "naming_instance_metadata",
];

/// Handles v1 and v2, which always return HTTP 200 and report the result in `code`.
pub(in crate::api::http) async fn handle(app: &App, body: &[u8]) -> Response {
    let response = |code, message| {
        json(StatusCode::OK, &PLAIN_JSON, &RestResult { code, message, data: None })
    };
    match execute(app, body).await {
        Ok(()) => response(200, None),
        Err(reason) => FailedMarker::mark(response(500, Some(reason.to_string()))),
    }
}

/// Handles v3. Nacos reports success even on failure; Quorate instead returns the v3 envelope with
/// the server error code.
pub(in crate::api::http) async fn handle_v3(app: &App, body: &[u8]) -> Response {
    match execute(app, body).await {
        Ok(()) => {
            let body = Success { code: 0, message: "success", data: None };
            json(StatusCode::OK, &PLAIN_JSON, &body)
        }
        Err(reason) => {
            let body = RestResult { code: 30000, message: Some(reason.to_string()), data: None };
            json(StatusCode::INTERNAL_SERVER_ERROR, &PLAIN_JSON, &body)
        }
    }
}

async fn execute(app: &App, body: &[u8]) -> Result<(), RaftCommandError> {
    let RaftCommandForm { group_id, command, value } = RaftCommandForm::read(body)?;
    if let Some(group) = group_id.filter(|group| !GROUPS.contains(&group.as_str())) {
        return Err(RaftCommandError::UnknownGroup(group));
    }
    let command = command.unwrap_or_default();
    match command.as_str() {
        "transferLeader" => {
            let to = member_id(app, &value).ok_or(RaftCommandError::UnknownMember(value))?;
            change(app, MembershipChange::Transfer { to: Some(to) }).await
        }
        "doSnapshot" => {
            let local_address = app.node.status().local_member.peer;
            if value != local_address {
                return Err(RaftCommandError::OtherNode { local: local_address, requested: value });
            }
            app.node.take_snapshot().await.map(drop).map_err(RaftCommandError::Snapshot)
        }
        // Removing a node that is not a member succeeds.
        "removePeer" | "removePeers" => {
            let ids: BTreeSet<_> = list(&value).filter_map(|it| member_id(app, it)).collect();
            if ids.is_empty() {
                Ok(())
            } else {
                change(app, MembershipChange::Remove { ids }).await
            }
        }
        // `restRaftCluster` (not `reset…`) is how Nacos spells this command.
        "restRaftCluster" | "changePeers" => change_to(app, &value).await,
        "resetPeers" => Err(RaftCommandError::ResetPeers),
        _ => Err(RaftCommandError::UnknownCommand(command)),
    }
}

fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|it| !it.is_empty())
}

fn member_id(app: &App, address: &str) -> Option<NodeId> {
    let status = app.node.status();
    status.members.iter().find(|it| it.member.peer == address).map(|it| it.id)
}

async fn change(app: &App, change: MembershipChange) -> Result<(), RaftCommandError> {
    app.node.change_membership(change, Instant::now() + CHANGE_TIMEOUT).await?;
    Ok(())
}

/// Changes the membership to the given peer addresses. Adds the missing nodes first, then removes
/// the members that are not listed.
async fn change_to(app: &App, value: &str) -> Result<(), RaftCommandError> {
    let addresses: BTreeSet<_> = list(value).collect();
    if addresses.is_empty() {
        return Err(RaftCommandError::NoPeers);
    }
    for address in &addresses {
        if member_id(app, address).is_none() {
            let address = (*address).to_owned();
            change(app, MembershipChange::Add { address, stays_learner: false }).await?;
        }
    }
    let members = app.node.status().members;
    let ids: BTreeSet<_> = members
        .iter()
        .filter(|it| !addresses.contains(it.member.peer.as_str()))
        .map(|it| it.id)
        .collect();
    if ids.is_empty() { Ok(()) } else { change(app, MembershipChange::Remove { ids }).await }
}
