//! Prints the notes on the applications that a change does not reach. They go to standard error,
//! and never fail a command.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate::api::native_types::config::ConfigName;
use quorate::api::native_types::reach::{
    MAX_REACH_CONFIGS, MAX_REACH_REVISIONS, ReachDraft, ReachRequest,
};
use quorate::codec::date::iso8601_seconds;
use quorate::domain::reports::reach::notes::{
    HoldingGap, OtherDefinition, ReachReport, UnheardConfig,
};
use tokio::time::timeout;

use crate::cli::context::CommandContext;
use crate::client::change_request::ConfigChange;
use crate::client::response::error_status;
use crate::terminal::output::{pluralize, print_error};

const PATH: &str = "/quorate/v1/changes/reach";
const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of lines of each kind, and of notes in a line.
const MAX_LINES: usize = 5;
const MAX_PER_LINE: usize = 3;
/// Maximum number of changes whose notes a dry run requests. The lines have room for no more.
const MAX_DRAFTS: usize = MAX_LINES * MAX_PER_LINE;

impl CommandContext {
    /// Prints the notes on a stored change, if a person reads them or the command `waits`.
    pub(in crate::cli) async fn note_change(&self, request: ReachRequest, waits: bool) {
        if waits || std::io::stderr().is_terminal() {
            self.note_reach(request).await;
        }
    }

    /// Like [`Self::note_change`], for the revisions that the command has written.
    pub(in crate::cli) async fn note_written(
        &self,
        revisions: impl IntoIterator<Item = u64>,
        waits: bool,
    ) {
        self.note_change(ReachRequest::Revisions(revisions.into_iter().collect()), waits).await;
    }

    /// Fetches and prints the notes, once per command.
    pub(in crate::cli) async fn note_reach(&self, request: ReachRequest) {
        if self.has_noted_reach.swap(true, Ordering::Relaxed) {
            return;
        }
        let Some(report) = self.fetch_reach(request).await else { return };
        for line in lines(&report) {
            // A client chooses its name, which must not start a line of its own.
            print_error(&format!("note: {}", line.replace('\n', "\\n")));
        }
    }

    /// Fetches the notes, and prints only a failure.
    pub(super) async fn fetch_reach(&self, mut request: ReachRequest) -> Option<ReachReport> {
        let mut path = PATH.to_owned();
        let is_cut = match &mut request {
            ReachRequest::Configs(all) => cut(all, MAX_REACH_CONFIGS)?,
            ReachRequest::Drafts(all) => cut(all, MAX_DRAFTS)?,
            ReachRequest::Revisions(all) => {
                // A load balancer can choose a node that has yet to apply the write.
                path += &format!("?min-revision={}", all.iter().max()?);
                cut(all, MAX_REACH_REVISIONS)?
            }
            ReachRequest::Rollout(_) => false,
        };
        let reason = match timeout(TIMEOUT, self.server.post_json(&path, &request)).await {
            Ok(Ok::<ReachReport, _>(mut report)) => {
                report.incomplete.extend(is_cut.then_some(HoldingGap::Limit));
                return Some(report);
            }
            // The user may see no clients.
            Ok(Err(error)) if error_status(&error) == Some(403) => return None,
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
        };
        print_error(&format!("note: {INCOMPLETE}: {reason}"));
        None
    }
}

const INCOMPLETE: &str = "the check for applications that are not reached is incomplete";

/// Truncates a list, and returns whether that removed an item. Returns `None` for an empty list.
fn cut<T>(all: &mut Vec<T>, max: usize) -> Option<bool> {
    let count = all.len();
    all.truncate(max);
    (count > 0).then_some(count > max)
}

pub(in crate::cli) fn draft_of(change: &ConfigChange) -> ReachDraft {
    match change {
        ConfigChange::Publish(it) => text_draft(&it.name, &it.content, it.content_type()),
        ConfigChange::Remove { name, .. } => stored_draft(name, None),
    }
}

/// Returns the draft that publishes a history entry's version or, without one, deletes the config.
pub(in crate::cli) fn stored_draft(name: &ConfigName, history_id: Option<u64>) -> ReachDraft {
    let ConfigName { namespace, group, data_id } = name.clone();
    let version = history_id.map_or_else(|| "absent".to_owned(), |id| format!("history:{id}"));
    ReachDraft { namespace, group, data_id, version: Some(version), ..ReachDraft::default() }
}

pub(in crate::cli) fn text_draft(name: &ConfigName, content: &str, kind: &str) -> ReachDraft {
    let content = Some(content.to_owned());
    ReachDraft { content, r#type: kind.to_owned(), version: None, ..stored_draft(name, None) }
}

fn lines(report: &ReachReport) -> Vec<String> {
    let mut unheard = Vec::new();
    let mut defined = Vec::new();
    for it in &report.applications {
        let name = &it.application;
        let notes = joined(it.not_listening.iter().map(describe_unheard), it.total_not_listening);
        unheard.extend(notes.map(|notes| format!("{name} does not listen to {notes}")));
        let notes = it.other_definitions.iter().map(describe_definition);
        let notes = joined(notes, it.total_other_definitions);
        defined.extend(notes.map(|notes| format!("{name} also gets {notes}")));
    }
    let mut all = limited(unheard, "do not listen; see `quorate config listeners NAME`");
    all.extend(limited(
        defined,
        "get a changed key more than once; see `quorate client show NAME --keys`",
    ));
    let names = joined(report.uncompared.iter().map(config_name), report.uncompared.len());
    let names = names.map(|it| format!(" (not compared: {it})")).unwrap_or_default();
    all.extend(
        describe_gaps(&report.incomplete).map(|gaps| format!("{INCOMPLETE}: {gaps}{names}")),
    );
    all
}

fn joined(notes: impl Iterator<Item = String>, total: usize) -> Option<String> {
    let mut notes: Vec<_> = notes.take(MAX_PER_LINE).collect();
    notes.extend((total > MAX_PER_LINE).then(|| format!("and {} more", total - MAX_PER_LINE)));
    (total > 0).then(|| notes.join(", "))
}

fn limited(mut lines: Vec<String>, predicate: &str) -> Vec<String> {
    if lines.len() > MAX_LINES {
        let more = lines.drain(MAX_LINES - 1..).count();
        lines.push(format!("{more} more applications {predicate}"));
    }
    lines
}

pub(super) fn config_name(ConfigName { namespace, group, data_id }: &ConfigName) -> String {
    format!("{namespace}/{group}/{data_id}")
}

fn describe_unheard(note: &UnheardConfig) -> String {
    let version = match note.revision {
        Some(revision) => format!("revision {revision}"),
        None if note.is_absent => "no content".to_owned(),
        None => "an unknown revision".to_owned(),
    };
    let state = match note.last_read_ms.map(iso8601_seconds) {
        Some(time) if note.is_absent => format!("found {version} at {time}"),
        Some(time) => format!("last read {version} at {time}; may still hold it"),
        None => format!("holds {version} until it reads again, usually at a restart"),
    };
    format!("{} ({}: {state})", config_name(&note.config), pluralize(note.clients, "client"))
}

fn describe_definition(OtherDefinition { config, key, name, profile }: &OtherDefinition) -> String {
    let spelling = if name == key { String::new() } else { format!(" as {name}") };
    let profile = if profile.is_empty() { String::new() } else { format!(" (profile {profile})") };
    format!("{key} from {}{spelling}{profile}", config_name(config))
}

pub(super) fn describe_gaps(gaps: &BTreeSet<HoldingGap>) -> Option<String> {
    let reasons = gaps.iter().map(|gap| match gap {
        HoldingGap::NoResponse => "a node did not respond",
        HoldingGap::OlderNode => "a node runs an older release",
        HoldingGap::SharedAddress => "several clients at one address cannot be told apart",
        HoldingGap::UnknownKeys => "a configuration's keys are hidden, invalid or no longer stored",
        HoldingGap::NotPermitted => "listing a configuration's clients needs read permission",
        HoldingGap::Overloaded => "the node is busy with other queries",
        HoldingGap::Limit => "a limit left out clients or keys",
    });
    (!gaps.is_empty()).then(|| reasons.collect::<Vec<_>>().join("; "))
}
