//! Asks a running node over HTTP and shows its answer, as a table or as JSON. Here: `quorate cluster …`.
#![expect(clippy::indexing_slicing, reason = "what a JSON value has not is null there")]

pub(crate) mod access;
mod audit;
pub(crate) mod backup;
pub(crate) mod client;
pub(crate) mod data;
pub(crate) mod import;
pub(crate) mod migrate;
mod nacos;
mod show;
mod tables;

use std::process::ExitCode;
use std::time::Duration;

use serde_json::{Value, json};

use self::client::{Answer, Reach, Remote};
use crate::parameters::explained;

/// Pause between two looks at a node that is catching up.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// What to do, at which node.
#[derive(Debug)]
pub(crate) struct Administration {
    /// Which node, and what proves who asks.
    pub(crate) reach: Reach,
    /// JSON as it came instead of a table.
    pub(crate) json: bool,
    /// What to do.
    pub(crate) task: Task,
}

/// What to do. Members are named by id or by peer address.
#[derive(Debug, Clone)]
pub(crate) enum Task {
    Status,
    /// The node asked joins the cluster of the one at a peer address.
    Join {
        address: String,
        give_up_data: bool,
        timeout: Duration,
    },
    /// It goes on as a cluster of its own.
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
    },
    TransferLeader {
        to: Option<String>,
        from_self: bool,
    },
    Snapshot,
    Check,
}

impl Administration {
    /// Asks, prints, and makes the answer an exit code: 0 done, 1 not.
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
                let wanted = json!({"add": {"address": address, "staysLearner": learner}});
                let done = change(&server, &wanted).await?;
                if !learner {
                    wait_until_votes(&server, address, *timeout).await?;
                }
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
                    let done = json!({"done": "nothing: none of them is a member"});
                    return Ok(self.shown(&done, show::done));
                }
                let done = change(&server, &json!({"remove": ids})).await?;
                Ok(self.shown(&done, show::done))
            }
            Task::Replace { old, new } => {
                let status = status(&server).await?;
                let wanted = json!({"old": find(&status, old)?, "new": find(&status, new)?});
                let done = change(&server, &json!({"replace": wanted})).await?;
                Ok(self.shown(&done, show::done))
            }
            Task::TransferLeader { to, from_self } => {
                let status = status(&server).await?;
                if *from_self && status["leader"] != status["nodeId"] {
                    let done = json!({"done": "nothing: this node does not lead"});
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

    /// The leader's view says how far each member is; that of the node asked will do. What concerns
    /// that one alone stands beside it.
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
            && let Ok(leader) = server.at(address)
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

/// The exit code of a comparison that could not be made.
const UNKNOWN: u8 = 2;
/// That of anything else that could not be done.
const FAILED: u8 = 1;

/// Does something, prints what came of it, and gives the exit code: 0 done, 1 not.
fn finish(work: impl Future<Output = Result<impl Into<Printout>, String>>) -> ExitCode {
    finish_with(work, FAILED)
}

/// The same with another code for what could not be done.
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

/// What is printed of work that was done.
struct Printout {
    text: String,
    /// What was looked at is as it should be.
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

/// What was answered, or the message of the error page.
fn good(answer: &Answer) -> Result<Value, String> {
    let body: Value = match serde_json::from_slice(&answer.body) {
        Ok(body) => body,
        Err(_) => match std::str::from_utf8(&answer.body) {
            // Some checks of the reference's routes answer in a line of text, as a node does that is not ready.
            Ok(text)
                if matches!(answer.status, 400 | 429 | 503) && text.trim().lines().count() == 1 =>
            {
                json!(text.trim())
            }
            _ => {
                let status = answer.status;
                return Err(format!(
                    "the server answered {status} and no JSON: is this Quorate's HTTP port?"
                ));
            }
        },
    };
    if answer.status == 200 {
        return Ok(body);
    }
    // Nacos's routes say what is wrong behind a general reason, ours have nothing but it.
    let said = ["data", "message", "error"].iter().find_map(|key| body[*key].as_str());
    let message = said.or(body.as_str()).unwrap_or_default();
    let todo = if answer.status == 403 {
        ": run this on the node's machine as its user and with its --data-dir, or name a file with \
         the cluster's secret by --cluster-secret-file or with a token by --token-file"
    } else {
        ""
    };
    let message = explained(message.trim().to_owned());
    Err(format!("{message} ({}){todo}", answer.status))
}

/// The id of a member that is named by id or by address.
fn find(status: &Value, name: &str) -> Result<String, String> {
    let members = status["members"].as_array().into_iter().flatten();
    let named: Vec<_> = members
        .filter(|member| member["id"] == name || member["peer"] == name)
        .filter_map(|member| member["id"].as_str())
        .collect();
    match named[..] {
        [id] => Ok(id.to_owned()),
        [] => Err(format!("{name} is no member: write an id or a peer address of the status")),
        _ => Err(format!("several members have the address {name}: write the id")),
    }
}

/// Waits until the node at an address is a voter.
async fn wait_until_votes(server: &Remote, address: &str, timeout: Duration) -> Result<(), String> {
    let waited = tokio::time::timeout(timeout, async {
        loop {
            // While it is in doubt, so is the status: the next look tells.
            if let Ok(status) = status(server).await {
                let members = status["members"].as_array().into_iter().flatten();
                let votes =
                    |member: &&Value| member["peer"] == address && member["isVoter"] == true;
                if members.clone().find(votes).is_some() {
                    return;
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    });
    waited.await.map_err(|_| {
        format!("{address} was added, but is no voter after {timeout:?}: see the status")
    })
}

/// Waits until the node asked, which may start anew meanwhile, votes in a cluster.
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
            tokio::time::sleep(LOOK_EVERY).await;
        }
    });
    waited.await.map_err(|_| {
        format!("this node joins, but is no voter after {timeout:?}: see its status and its log")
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
        assert!(find(&status, "c:1").unwrap_err().contains("no member"));
    }

    #[test]
    fn an_error_page_becomes_its_message() {
        let answer =
            |status, body: &'static str| Answer { status, revision: None, body: body.into() };
        let page = answer(409, r#"{"message":"no"}"#);
        assert_eq!(good(&page), Err("no (409)".to_owned()));
        let page = answer(403, r#"{"message":"no"}"#);
        assert!(good(&page).unwrap_err().contains("--cluster-secret-file"));
        let other = answer(200, "<html>");
        assert!(good(&other).unwrap_err().contains("no JSON"));
    }
}
