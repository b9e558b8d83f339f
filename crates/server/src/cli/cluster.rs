//! Runs `quorate cluster` and `quorate status`.

pub(super) mod args;

use std::process::ExitCode;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::client::{ApiClient, ConnectOptions};
use super::outcome::{CommandOutput, parse_response, run_command};
use super::output;

/// Interval between status requests while a node catches up.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum pause between attempts to replace a voter. Each attempt adds an audit record.
const MAX_REPLACE_PAUSE: Duration = Duration::from_secs(5);
/// Part of the leader's message when it rejects a replacement because the learner lags behind.
const NOT_CAUGHT_UP: &str = "caught up";

/// A `quorate cluster` command.
#[derive(Debug)]
pub(crate) struct ClusterCommand {
    pub(crate) connect_options: ConnectOptions,
    /// Print the server's JSON instead of a table.
    pub(crate) json: bool,
    pub(crate) action: ClusterAction,
}

/// A cluster operation. Members are identified by node ID or peer address.
#[derive(Debug, Clone)]
pub(crate) enum ClusterAction {
    Status,
    /// Makes the contacted node join the cluster that has a member at `address`.
    Join {
        address: String,
        give_up_data: bool,
        timeout: Duration,
    },
    /// Makes the contacted node continue as its own cluster.
    Keep,
    Add {
        address: String,
        learner: bool,
        timeout: Duration,
    },
    Remove {
        members: Vec<String>,
        if_present: bool,
    },
    Replace {
        old: String,
        new: String,
        timeout: Duration,
    },
    TransferLeader {
        to: Option<String>,
        from_self: bool,
    },
    Snapshot,
    Check,
}

impl ClusterCommand {
    /// Runs the command, prints the result and returns the exit code.
    pub(crate) fn run(&self) -> ExitCode {
        run_command(self.perform())
    }

    async fn perform(&self) -> Result<CommandOutput, String> {
        let server = ApiClient::open(&self.connect_options)?;
        match &self.action {
            ClusterAction::Status => {
                let status = self.best_status(&server).await?;
                Ok(self.format_output(&status, output::status))
            }
            ClusterAction::Join { address, give_up_data, timeout } => {
                let request = json!({"address": address, "giveUpData": give_up_data});
                let response = post(&server, "/quorate/v1/cluster/join", &request).await?;
                wait_until_joined(&server, &response["clusterId"], *timeout).await?;
                Ok(self.format_output(&response, output::format_join))
            }
            ClusterAction::Keep => {
                let response = post(&server, "/quorate/v1/cluster/keep", &Value::Null).await?;
                Ok(self.format_output(&response, output::format_done))
            }
            ClusterAction::Add { address, learner, timeout } => {
                let response = add_member(&server, address, *learner, *timeout).await?;
                Ok(self.format_output(&response, output::format_done))
            }
            ClusterAction::Remove { members, if_present } => {
                let status = status(&server).await?;
                let mut ids = Vec::new();
                for member in members {
                    match find_member(&status, member) {
                        Ok(id) => ids.push(id),
                        Err(_) if *if_present => {}
                        Err(why) => return Err(why),
                    }
                }
                if ids.is_empty() {
                    let response =
                        json!({"done": "nothing to do: none of these nodes is a member"});
                    return Ok(self.format_output(&response, output::format_done));
                }
                let response = change_membership(&server, &json!({"remove": ids})).await?;
                Ok(self.format_output(&response, output::format_done))
            }
            ClusterAction::Replace { old, new, timeout } => {
                let status = status(&server).await?;
                let request =
                    json!({"old": find_member(&status, old)?, "new": find_member(&status, new)?});
                let response =
                    replace_voter(&server, &json!({"replace": request}), *timeout).await?;
                Ok(self.format_output(&response, output::format_done))
            }
            ClusterAction::TransferLeader { to, from_self } => {
                let status = status(&server).await?;
                if *from_self && status["leader"] != status["nodeId"] {
                    let response = json!({"done": "nothing to do: this node is not the leader"});
                    return Ok(self.format_output(&response, output::format_done));
                }
                let to = to.as_deref().map(|to| find_member(&status, to)).transpose()?;
                let response = change_membership(&server, &json!({"transfer": {"to": to}})).await?;
                Ok(self.format_output(&response, output::format_done))
            }
            ClusterAction::Snapshot => {
                let response = post(&server, "/quorate/v1/cluster/snapshot", &Value::Null).await?;
                Ok(self.format_output(&response, output::format_snapshot))
            }
            ClusterAction::Check => {
                let checked = post(&server, "/quorate/v1/cluster/check", &Value::Null).await?;
                let is_success = checked["healthy"] == true;
                Ok(CommandOutput {
                    is_success,
                    ..self.format_output(&checked, output::format_check)
                })
            }
        }
    }

    /// Returns the leader's status, which includes replication progress, or else that of the contacted
    /// node. The `node_status` field always describes the contacted node.
    async fn best_status(&self, server: &ApiClient) -> Result<Value, String> {
        let node_status = status(server).await?;
        let mut best = self.leader_status(server, node_status.clone()).await?;
        let keys = ["nodeId", "peer", "release", "isReady", "waitsFor", "problems"];
        best["asked"] =
            keys.into_iter().map(|key| (key.to_owned(), node_status[key].clone())).collect();
        Ok(best)
    }

    async fn leader_status(
        &self,
        server: &ApiClient,
        local_status: Value,
    ) -> Result<Value, String> {
        if local_status["leader"] != local_status["nodeId"]
            && let Some(address) = local_status["leaderHttp"].as_str()
            && let Some(leader) = server.for_node(address)
            && let Ok(leader_view) = status(&leader).await
            && leader_view["clusterId"] == local_status["clusterId"]
        {
            return Ok(leader_view);
        }
        Ok(local_status)
    }

    fn format_output(
        &self,
        response: &Value,
        table: impl FnOnce(&Value) -> String,
    ) -> CommandOutput {
        if self.json { format!("{response:#}\n") } else { table(response) }.into()
    }
}

pub(super) async fn status(server: &ApiClient) -> Result<Value, String> {
    parse_response(&server.get("/quorate/v1/cluster").await?)
}

async fn post(server: &ApiClient, path: &str, body: &Value) -> Result<Value, String> {
    parse_response(&server.post(path, body).await?)
}

async fn change_membership(server: &ApiClient, request: &Value) -> Result<Value, String> {
    post(server, "/quorate/v1/cluster/change", request).await
}

/// Returns the node ID of the member that has this ID or peer address.
fn find_member(status: &Value, name: &str) -> Result<String, String> {
    let members = status["members"].as_array().into_iter().flatten();
    let matching: Vec<_> = members
        .filter(|member| member["id"] == name || member["peer"] == name)
        .filter_map(|member| member["id"].as_str())
        .collect();
    match matching[..] {
        [id] => Ok(id.to_owned()),
        [] => Err(format!(
            "{name} is not a cluster member: use a node ID or peer address from `quorate cluster status`"
        )),
        _ => Err(format!("several members have the address {name}: use the node ID")),
    }
}

/// Adds a node, and waits until the contacted node lists it in the requested role.
async fn add_member(
    server: &ApiClient,
    address: &str,
    is_learner: bool,
    timeout: Duration,
) -> Result<Value, String> {
    let before = status(server).await;
    let request = json!({"add": {"address": address, "staysLearner": is_learner}});
    let mut response = change_membership(server, &request).await?;
    // The node may advertise another address than the one given, so identify it by the ID in the
    // response.
    let is_id = |word: &&str| word.len() == 16 && word.bytes().all(|it| it.is_ascii_hexdigit());
    let mut words =
        response["done"].as_str().unwrap_or_default().split(|c: char| !c.is_alphanumeric());
    let name = words.find(is_id).unwrap_or(address).to_owned();
    let is_added = |member: &&Value| {
        (member["id"] == name || member["peer"] == name)
            && (is_learner || member["isVoter"] == true)
    };
    let added = tokio::time::timeout(timeout, async {
        loop {
            // The status can be unavailable during a membership change.
            if let Ok(status) = status(server).await
                && let Some(member) =
                    status["members"].as_array().into_iter().flatten().find(is_added)
            {
                return member.clone();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    let member = added.await.map_err(|_| {
        let role = if is_learner { "a member" } else { "a voter" };
        format!(
            "{address} was added, but is not listed as {role} after {timeout:?}: see `quorate \
             cluster status`"
        )
    })?;
    // The leader's response describes only the first step, in which every node is a learner.
    if !is_learner && !before.is_ok_and(|status| find_member(&status, &name).is_ok()) {
        let (id, peer) = (output::text(&member["id"]), output::text(&member["peer"]));
        response["done"] = format!("added {id} at {peer} as a voter").into();
    }
    Ok(response)
}

/// Requests a replacement, and repeats the request until the learner has caught up.
async fn replace_voter(
    server: &ApiClient,
    request: &Value,
    timeout: Duration,
) -> Result<Value, String> {
    let deadline = Instant::now() + timeout;
    let mut pause = POLL_INTERVAL;
    loop {
        let response = server.post("/quorate/v1/cluster/change", request).await?;
        match parse_response(&response) {
            Err(error) if response.status == 409 && error.contains(NOT_CAUGHT_UP) => {
                if Instant::now() >= deadline {
                    return Err(format!("{error}; waited {timeout:?} (--timeout)"));
                }
                if pause == POLL_INTERVAL {
                    output::print_error("waiting for the learner to catch up");
                }
                tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
                pause = MAX_REPLACE_PAUSE.min(pause * 2);
            }
            result => return result,
        }
    }
}

/// Waits until the contacted node, which may restart in the meantime, is a voter in `cluster`.
async fn wait_until_joined(
    server: &ApiClient,
    cluster: &Value,
    timeout: Duration,
) -> Result<(), String> {
    let result = tokio::time::timeout(timeout, async {
        loop {
            if let Ok(status) = status(server).await
                && status["clusterId"] == *cluster
            {
                let mut members = status["members"].as_array().into_iter().flatten();
                if members.any(|it| it["id"] == status["nodeId"] && it["isVoter"] == true) {
                    return;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    result.await.map_err(|_| {
        format!("the node is joining, but is not a voter after {timeout:?}: see `quorate cluster status` and the node's log")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::client::ApiResponse;

    #[test]
    fn find_member_accepts_id_or_address() {
        let status = json!({"members": [
            {"id": "000000000000000a", "peer": "a:1"},
            {"id": "000000000000000b", "peer": "b:1"},
            {"id": "000000000000000c", "peer": "b:1"},
        ]});
        assert_eq!(find_member(&status, "a:1").as_deref(), Ok("000000000000000a"));
        assert_eq!(find_member(&status, "000000000000000c").as_deref(), Ok("000000000000000c"));
        assert!(find_member(&status, "b:1").unwrap_err().contains("several"));
        assert!(find_member(&status, "c:1").unwrap_err().contains("not a cluster member"));
    }

    #[test]
    fn parse_response_returns_error_message() {
        let response =
            |status, body: &'static str| ApiResponse { status, revision: None, body: body.into() };
        let page = response(409, r#"{"message":"no"}"#);
        assert_eq!(parse_response(&page), Err("no (409)".to_owned()));
        let other = response(200, "<html>");
        assert!(parse_response(&other).unwrap_err().contains("no JSON"));
    }
}
