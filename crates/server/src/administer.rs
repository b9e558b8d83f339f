//! The CLI commands that call a node's HTTP API. This file runs `quorate cluster` and turns results
//! into output and exit codes.
#![expect(
    clippy::indexing_slicing,
    reason = "indexing a JSON value returns null for a missing key"
)]

pub(crate) mod access;
mod audit;
pub(crate) mod backup;
pub(crate) mod client;
pub(crate) mod data;
mod denial;
pub(crate) mod endpoints;
pub(crate) mod import;
mod logins;
pub(crate) mod migrate;
mod mount;
mod nacos;
pub(crate) mod session;
pub(crate) mod show;
mod tables;

use std::process::ExitCode;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use self::client::{Answer, Reach, Remote};
use crate::parameters::explained;

/// Interval between status requests while a node catches up.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum pause between attempts to replace a voter. Each attempt adds an audit record.
const MAX_REPLACE_PAUSE: Duration = Duration::from_secs(5);
/// Part of the leader's message when it rejects a replacement because the learner lags behind.
const NOT_CAUGHT_UP: &str = "caught up";

/// A `quorate cluster` command.
#[derive(Debug)]
pub(crate) struct Administration {
    pub(crate) reach: Reach,
    /// Print the server's JSON instead of a table.
    pub(crate) json: bool,
    pub(crate) task: Task,
}

/// A cluster operation. Members are identified by node ID or peer address.
#[derive(Debug, Clone)]
pub(crate) enum Task {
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

impl Administration {
    /// Runs the command, prints the result and returns the exit code.
    pub(crate) fn run(&self) -> ExitCode {
        finish(self.perform())
    }

    async fn perform(&self) -> Result<Printout, String> {
        let server = Remote::open(&self.reach)?;
        match &self.task {
            Task::Status => {
                let status = self.best_status(&server).await?;
                Ok(self.shown(&status, show::status))
            }
            Task::Join { address, give_up_data, timeout } => {
                let wanted = json!({"address": address, "giveUpData": give_up_data});
                let done = post(&server, "/quorate/v1/cluster/join", &wanted).await?;
                wait_until_joined(&server, &done["clusterId"], *timeout).await?;
                Ok(self.shown(&done, show::joined))
            }
            Task::Keep => {
                let done = post(&server, "/quorate/v1/cluster/keep", &Value::Null).await?;
                Ok(self.shown(&done, show::done))
            }
            Task::Add { address, learner, timeout } => {
                let done = add(&server, address, *learner, *timeout).await?;
                Ok(self.shown(&done, show::done))
            }
            Task::Remove { members, if_present } => {
                let status = status(&server).await?;
                let mut ids = Vec::new();
                for member in members {
                    match find(&status, member) {
                        Ok(id) => ids.push(id),
                        Err(_) if *if_present => {}
                        Err(why) => return Err(why),
                    }
                }
                if ids.is_empty() {
                    let done = json!({"done": "nothing to do: none of these nodes is a member"});
                    return Ok(self.shown(&done, show::done));
                }
                let done = change(&server, &json!({"remove": ids})).await?;
                Ok(self.shown(&done, show::done))
            }
            Task::Replace { old, new, timeout } => {
                let status = status(&server).await?;
                let wanted = json!({"old": find(&status, old)?, "new": find(&status, new)?});
                let done = replace(&server, &json!({"replace": wanted}), *timeout).await?;
                Ok(self.shown(&done, show::done))
            }
            Task::TransferLeader { to, from_self } => {
                let status = status(&server).await?;
                if *from_self && status["leader"] != status["nodeId"] {
                    let done = json!({"done": "nothing to do: this node is not the leader"});
                    return Ok(self.shown(&done, show::done));
                }
                let to = to.as_deref().map(|to| find(&status, to)).transpose()?;
                let done = change(&server, &json!({"transfer": {"to": to}})).await?;
                Ok(self.shown(&done, show::done))
            }
            Task::Snapshot => {
                let done = post(&server, "/quorate/v1/cluster/snapshot", &Value::Null).await?;
                Ok(self.shown(&done, show::snapshot))
            }
            Task::Check => {
                let checked = post(&server, "/quorate/v1/cluster/check", &Value::Null).await?;
                let healthy = checked["healthy"] == true;
                Ok(Printout { healthy, ..self.shown(&checked, show::check) })
            }
        }
    }

    /// Returns the leader's status, which includes replication progress, or else that of the contacted
    /// node. The `asked` field always describes the contacted node.
    async fn best_status(&self, server: &Remote) -> Result<Value, String> {
        let asked = status(server).await?;
        let mut best = self.view_of_leader(server, asked.clone()).await?;
        let keys = ["nodeId", "peer", "release", "isReady", "waitsFor", "problems"];
        best["asked"] = keys.into_iter().map(|key| (key.to_owned(), asked[key].clone())).collect();
        Ok(best)
    }

    async fn view_of_leader(&self, server: &Remote, mine: Value) -> Result<Value, String> {
        if mine["leader"] != mine["nodeId"]
            && let Some(address) = mine["leaderHttp"].as_str()
            && let Some(leader) = server.at(address)
            && let Ok(theirs) = status(&leader).await
            && theirs["clusterId"] == mine["clusterId"]
        {
            return Ok(theirs);
        }
        Ok(mine)
    }

    fn shown(&self, answer: &Value, table: impl FnOnce(&Value) -> String) -> Printout {
        if self.json { format!("{answer:#}\n") } else { table(answer) }.into()
    }
}

/// Exit code of a comparison that could not be made.
const UNKNOWN: u8 = 2;
/// Exit code of any other failure.
const FAILED: u8 = 1;

/// Runs `work`, prints its output or error, and returns exit code 0 or 1.
fn finish(work: impl Future<Output = Result<impl Into<Printout>, String>>) -> ExitCode {
    finish_with(work, FAILED)
}

/// Runs `work`, prints its output or error, and returns exit code `failed` on an error.
fn finish_with(
    work: impl Future<Output = Result<impl Into<Printout>, String>>,
    failed: u8,
) -> ExitCode {
    let done = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())
        .and_then(|runtime| runtime.block_on(work));
    match done.map(Into::into) {
        Ok(Printout { text, healthy }) => {
            show::print(&text);
            if healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(why) => {
            show::complain(&why);
            ExitCode::from(failed)
        }
    }
}

/// The output of a command that ran to completion.
struct Printout {
    text: String,
    /// False if the command found a problem or a difference, which makes the exit code 1.
    healthy: bool,
}

impl From<String> for Printout {
    fn from(text: String) -> Self {
        Self { text, healthy: true }
    }
}

async fn status(server: &Remote) -> Result<Value, String> {
    good(&server.get("/quorate/v1/cluster").await?)
}

async fn post(server: &Remote, path: &str, body: &Value) -> Result<Value, String> {
    good(&server.post(path, body).await?)
}

async fn change(server: &Remote, wanted: &Value) -> Result<Value, String> {
    post(server, "/quorate/v1/cluster/change", wanted).await
}

/// Returns the JSON body of a successful response, or the error message of any other.
fn good(answer: &Answer) -> Result<Value, String> {
    let body: Value = match serde_json::from_slice(&answer.body) {
        Ok(body) => body,
        Err(_) => match std::str::from_utf8(&answer.body) {
            // Nacos's parameter checks and a node that is not ready respond with one line of text.
            Ok(text)
                if matches!(answer.status, 400 | 429 | 503) && text.trim().lines().count() == 1 =>
            {
                json!(text.trim())
            }
            _ => {
                let status = answer.status;
                return Err(format!(
                    "unexpected response with status {status} and no JSON body; check that --server is \
                     Quorate's HTTP address, including the path prefix of any reverse proxy"
                ));
            }
        },
    };
    if answer.status == 200 {
        return Ok(body);
    }
    // Nacos routes put the details in `data` and a generic reason in `message`.
    let said = ["data", "message", "error"].iter().find_map(|key| body[*key].as_str());
    let message = said.or(body.as_str()).unwrap_or_default();
    let message = explained(message.trim().to_owned());
    Err(format!("{message} ({})", answer.status))
}

/// Returns the node ID of the member that has this ID or peer address.
fn find(status: &Value, name: &str) -> Result<String, String> {
    let members = status["members"].as_array().into_iter().flatten();
    let named: Vec<_> = members
        .filter(|member| member["id"] == name || member["peer"] == name)
        .filter_map(|member| member["id"].as_str())
        .collect();
    match named[..] {
        [id] => Ok(id.to_owned()),
        [] => Err(format!(
            "{name} is not a cluster member: use a node ID or peer address from `quorate cluster status`"
        )),
        _ => Err(format!("several members have the address {name}: use the node ID")),
    }
}

/// Adds a node, and waits until the contacted node lists it in the requested role.
async fn add(
    server: &Remote,
    address: &str,
    is_learner: bool,
    timeout: Duration,
) -> Result<Value, String> {
    let before = status(server).await;
    let request = json!({"add": {"address": address, "staysLearner": is_learner}});
    let mut done = change(server, &request).await?;
    // The node may advertise another address than the one given, so identify it by the ID in the
    // response.
    let is_id = |word: &&str| word.len() == 16 && word.bytes().all(|it| it.is_ascii_hexdigit());
    let mut words = done["done"].as_str().unwrap_or_default().split(|c: char| !c.is_alphanumeric());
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
    if !is_learner && !before.is_ok_and(|status| find(&status, &name).is_ok()) {
        let (id, peer) = (show::text(&member["id"]), show::text(&member["peer"]));
        done["done"] = format!("added {id} at {peer} as a voter").into();
    }
    Ok(done)
}

/// Requests a replacement, and repeats the request until the learner has caught up.
async fn replace(server: &Remote, request: &Value, timeout: Duration) -> Result<Value, String> {
    let deadline = Instant::now() + timeout;
    let mut pause = POLL_INTERVAL;
    loop {
        let answer = server.post("/quorate/v1/cluster/change", request).await?;
        match good(&answer) {
            Err(error) if answer.status == 409 && error.contains(NOT_CAUGHT_UP) => {
                if Instant::now() >= deadline {
                    return Err(format!("{error}; waited {timeout:?} (--timeout)"));
                }
                if pause == POLL_INTERVAL {
                    show::complain("waiting for the learner to catch up");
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
    server: &Remote,
    cluster: &Value,
    timeout: Duration,
) -> Result<(), String> {
    let waited = tokio::time::timeout(timeout, async {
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
    waited.await.map_err(|_| {
        format!("the node is joining, but is not a voter after {timeout:?}: see `quorate cluster status` and the node's log")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_by_id_and_by_address() {
        let status = json!({"members": [
            {"id": "000000000000000a", "peer": "a:1"},
            {"id": "000000000000000b", "peer": "b:1"},
            {"id": "000000000000000c", "peer": "b:1"},
        ]});
        assert_eq!(find(&status, "a:1").as_deref(), Ok("000000000000000a"));
        assert_eq!(find(&status, "000000000000000c").as_deref(), Ok("000000000000000c"));
        assert!(find(&status, "b:1").unwrap_err().contains("several"));
        assert!(find(&status, "c:1").unwrap_err().contains("not a cluster member"));
    }

    #[test]
    fn error_page_becomes_its_message() {
        let answer =
            |status, body: &'static str| Answer { status, revision: None, body: body.into() };
        let page = answer(409, r#"{"message":"no"}"#);
        assert_eq!(good(&page), Err("no (409)".to_owned()));
        let other = answer(200, "<html>");
        assert!(good(&other).unwrap_err().contains("no JSON"));
    }
}
