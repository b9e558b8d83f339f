//! Answers which applications a change does not reach: those that do not listen to a changed
//! config, and those that get a changed key from another config too.
//!
//! The notes state only facts. The server knows neither an application's order of precedence nor
//! its active profiles. They cover only the configs that the caller may read, so comparing secret
//! values tells the caller nothing new.
//!
//! The notes are computed for each request, so a publish does no work for them.
//!
//! - [`subject`]: the change, with its versions before and after.
//! - [`overlap`]: the other definitions of its keys.
//! - [`notes`]: the result.

pub mod notes;
mod overlap;
pub(crate) mod subject;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::key::GroupKey;
use quorate_raft::node::Node;
use tokio::time::Instant;

use self::notes::{ApplicationReach, ReachReport, UnheardConfig};
use self::overlap::KeyOverlaps;
use self::subject::{ChangeSummary, ReachSubject};
use super::holdings::{self, HolderGroup, HolderSurvey, HoldingMode, RunningClients, VersionId};
use crate::auth::{Action, Caller};
use crate::domain::clients::model::survey::{ClientSurvey, HoldingGap, ReadHistory, SurveyFailure};
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Maximum number of applications in a report, and of notes of each kind for one application.
const MAX_APPLICATIONS: usize = 1000;
const MAX_NOTES: usize = 20;

/// The wait for a slot, and the timeout for both rounds of reports. With a hanging node, the CLI
/// then still gets the other nodes' part within its 2 s.
const MAX_WAIT: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_millis(1500);

/// Returns the processes at the addresses where one of these configs is or was in use.
pub(crate) async fn find_holders(
    node: &Node,
    viewer: &Caller,
    keys: &[GroupKey],
) -> Result<HolderSurvey, SurveyFailure> {
    if keys.is_empty() {
        return Ok(HolderSurvey::default());
    }
    let Some(mut survey) = ClientSurvey::enter(MAX_WAIT).await else {
        return Ok(HolderSurvey::overloaded());
    };
    let deadline = Instant::now() + TIMEOUT;
    let addresses = survey.addresses_of(node, keys, deadline - TIMEOUT / 2).await;
    let reports = survey.reports_at(node, &addresses, ReadHistory::Recorded, deadline).await;
    let node = node.clone();
    let viewer = viewer.clone();
    let grouped = survey.run(move |gaps| {
        let running = RunningClients::new(&node, reports);
        let holders = running.holders(&node, |key| viewer.can(key, Action::Read), gaps);
        holdings::group(&holders, &viewer)
    });
    let (survey, groups) = grouped.await?;
    Ok(HolderSurvey { groups, gaps: survey.gaps })
}

/// Returns the notes on a change for the holders of its configs. Blocking.
pub(crate) fn report(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    subject: &ReachSubject,
    survey: HolderSurvey,
    timer: &PageTimer<'_>,
) -> ReachReport {
    let HolderSurvey { groups, mut gaps } = survey;
    let change = subject.summarize(state, caller, &groups, &mut gaps, timer);
    let mut overlaps = KeyOverlaps::new(state, &change, timer);
    let mut applications = Vec::new();
    for groups in groups.chunk_by(|one, other| one.application == other.application) {
        if applications.len() == MAX_APPLICATIONS || timer.is_over() {
            gaps.insert(HoldingGap::Limit);
            break;
        }
        let mut not_listening = unheard(&change, groups);
        let mut other_definitions = overlaps.find(groups, &mut gaps);
        let total_not_listening = not_listening.len();
        let total_other_definitions = other_definitions.len();
        not_listening.truncate(MAX_NOTES);
        other_definitions.truncate(MAX_NOTES);
        if let Some(first) =
            groups.first().filter(|_| total_not_listening + total_other_definitions > 0)
        {
            applications.push(ApplicationReach {
                application: first.application.clone(),
                not_listening,
                total_not_listening,
                other_definitions,
                total_other_definitions,
            });
        }
    }
    let uncompared = overlaps.uncompared().into_iter().take(MAX_NOTES).map(Into::into).collect();
    ReachReport { applications, incomplete: gaps, uncompared }
}

/// Returns the changed configs that an application holds without listening.
fn unheard(change: &ChangeSummary, groups: &[HolderGroup]) -> Vec<UnheardConfig> {
    let mut all = BTreeMap::new();
    for group in groups {
        for (key, holding) in group.configs.iter().filter(|it| it.1.mode != HoldingMode::Listens) {
            let Some(changed) = change.configs.get(key) else { continue };
            let VersionId { revision, md5 } = holding.version;
            // A rollback can restore the content that the process still has.
            if md5.is_some() && md5 == changed.md5 {
                continue;
            }
            let note = all.entry((key, revision, holding.mode)).or_insert_with(|| UnheardConfig {
                config: key.into(),
                revision,
                is_absent: revision.is_none() && md5.is_none(),
                ..UnheardConfig::default()
            });
            note.clients += group.addresses.len();
            note.last_read_ms = note.last_read_ms.max(group.last_reads.get(key).copied());
        }
    }
    all.into_values().collect()
}
