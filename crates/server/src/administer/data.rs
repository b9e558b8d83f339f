//! `quorate config`, `service`, `namespace` and `apply`: daily work at a running node, as scripts do it, over
//! its HTTP routes.

mod about;
mod apply;
mod config;
mod difference;
mod edit;
mod exports;
mod folder;
mod name;
mod namespace;
mod past;
pub(super) mod saved;
mod service;
pub(crate) mod transfer;

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use serde_json::{Value, json};

pub(crate) use self::about::About;
pub(crate) use self::config::{ConfigTask, Other, Saved, UndoTarget};
pub(crate) use self::namespace::NamespaceTask;
pub(crate) use self::service::{InstanceChange, ServiceTask};

pub(super) use self::apply::{has, parts};
pub(super) use self::config::{Live, is_same, publish};
pub(super) use self::name::{Name, check_content};

use super::client::{Reach, Remote};
use super::show::complain;
use super::{FAILED, Printout, UNKNOWN, finish_with, good};
use crate::text::date::iso8601;
use crate::text::pairs::encoded;

/// Namespace of what is named without one.
pub(super) const PUBLIC: &str = "public";
/// Most rows that a server gives at a time of any list.
const PAGE: usize = 200;

/// Between two tries at a node that does not answer.
const PAUSE: Duration = Duration::from_secs(1);

/// What to do.
#[derive(Debug, Clone)]
pub(crate) enum Work {
    Config(ConfigTask),
    Service(ServiceTask),
    Namespace(NamespaceTask),
    Transfer(transfer::TransferTask),
}

impl Work {
    /// Whether a content comes from standard input.
    fn reads_input(&self) -> bool {
        let Self::Config(
            ConfigTask::Publish { saved, .. } | ConfigTask::Diff { other: Other::File(saved), .. },
        ) = self
        else {
            return false;
        };
        saved::is_input(&saved.file)
    }
}

/// What to do, at which node.
#[derive(Debug)]
pub(crate) struct DataTask {
    pub(crate) reach: Reach,
    /// JSON instead of tables.
    pub(crate) is_json: bool,
    /// Of names that say none, and of lists. Absent: the public one, and all.
    pub(crate) namespace: Option<String>,
    pub(crate) work: Work,
}

/// A node, and how its answers are to be shown.
pub(super) struct Desk {
    pub(super) server: Remote,
    pub(super) is_json: bool,
    pub(super) namespace: Option<String>,
}

impl DataTask {
    /// Asks, prints, and makes the answer an exit code: 0 done, 1 not. Of a comparison, as `diff` has it: 0 equal,
    /// 1 different, 2 nobody knows.
    pub(crate) fn run(self) -> ExitCode {
        let is_comparison = matches!(self.work, Work::Config(ConfigTask::Diff { .. }));
        finish_with(self.perform(), if is_comparison { UNKNOWN } else { FAILED })
    }

    async fn perform(self) -> Result<Printout, String> {
        let Self { reach, is_json, namespace, work } = self;
        // The first line of the content would be taken as the password.
        if reach.username.is_some() && work.reads_input() && !std::io::stdin().is_terminal() {
            let why = "the password comes from standard input: name a file for the content";
            return Err(why.to_owned());
        }
        let desk = Desk { server: Remote::open(&reach)?, is_json, namespace };
        match work {
            Work::Config(task) => task.perform(&desk).await,
            Work::Service(task) => task.perform(&desk).await,
            Work::Namespace(task) => task.perform(&desk).await.map(Printout::from),
            Work::Transfer(task) => task.perform(&desk).await,
        }
    }
}

impl Desk {
    fn name(&self, text: &str) -> Result<Name, String> {
        Name::read(text, self.namespace.as_deref().unwrap_or(PUBLIC))
    }

    /// The parameter that bounds a list to a namespace, if one is named.
    fn bounds(&self) -> String {
        self.namespace.as_ref().map_or_else(String::new, |it| format!("namespace={}&", encoded(it)))
    }

    async fn get(&self, path: &str) -> Result<Value, String> {
        good(&self.server.get(path).await?)
    }

    async fn post(&self, path: &str, body: &Value) -> Result<Value, String> {
        good(&self.server.post(path, body).await?)
    }

    /// Up to so many rows of a list that comes in pages, and whether there are more.
    pub(super) async fn rows(
        &self,
        path: &str,
        key: &str,
        most: usize,
    ) -> Result<(Vec<Value>, bool), String> {
        let (mut rows, mut after) = (Vec::new(), String::new());
        loop {
            let limit = (most - rows.len()).min(PAGE);
            let mut answer = self.get(&format!("{path}limit={limit}{after}")).await?;
            if let Value::Array(page) = answer[key].take() {
                rows.extend(page);
            }
            match answer["next"].as_str() {
                Some(next) if rows.len() < most => after = format!("&after={}", encoded(next)),
                next => {
                    let is_cut = next.is_some() || rows.len() > most;
                    if is_cut && self.is_json {
                        complain(more(true).trim_end());
                    }
                    rows.truncate(most);
                    return Ok((rows, is_cut));
                }
            }
        }
    }

    /// Shows something at once and after each event that counts, until the process is told to end or nobody
    /// reads any more. Events say `again` where they cannot name what has changed.
    async fn watch(
        &self,
        counts: impl Fn(&Value) -> bool,
        kind: &str,
        mut show: impl AsyncFnMut() -> Result<String, String>,
    ) -> Result<Printout, String> {
        let mut event = self.get("/quorate/v1/events").await?;
        let mut is_due = true;
        loop {
            if is_due {
                let text = match show().await {
                    Ok(text) => text,
                    Err(why) => {
                        complain(&why);
                        tokio::time::sleep(PAUSE).await;
                        continue;
                    }
                };
                let mut out = std::io::stdout().lock();
                if out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_err() {
                    return Ok(String::new().into());
                }
            }
            let after = encoded(event["next"].as_str().unwrap_or_default());
            match self.get(&format!("/quorate/v1/events?after={after}")).await {
                Ok(next) => {
                    event = next;
                    let again = event["again"].as_array();
                    is_due =
                        again.is_some_and(|it| it.iter().any(|it| it == kind)) || counts(&event);
                }
                Err(why) => {
                    complain(&why);
                    is_due = false;
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// What a write has come to: for a script what the server says of it, for people a sentence.
    fn told(&self, done: &Value, sentence: String) -> String {
        if self.is_json { format!("{done:#}\n") } else { sentence }
    }

    /// Rows for a script, or what people are shown instead.
    fn shown(&self, rows: &[Value], table: impl FnOnce(&[Value]) -> String) -> String {
        if self.is_json { format!("{:#}\n", json!(rows)) } else { table(rows) }
    }
}

/// A time of an answer.
fn time(ms: &Value) -> String {
    iso8601(ms.as_u64().unwrap_or_default())
}

/// What is said of a list that was cut off.
const fn more(there_are: bool) -> &'static str {
    if there_are { "there are more: ask for them with --limit\n" } else { "" }
}
