//! Answers which applications a change does not reach: those that do not listen to a changed
//! config, and those that get a changed key from another config too.
//!
//! The notes state only facts. The server knows neither an application's order of precedence nor
//! its active profiles. They cover only the configs that the caller may read, so comparing secret
//! values tells the caller nothing new.
//!
//! - [`subject`]: the change, with its versions before and after.
//! - [`overlap`]: the other definitions of its keys.
//! - [`notes`]: the result.

pub mod notes;
mod overlap;
pub(crate) mod subject;

use std::collections::BTreeMap;
use std::time::Instant;

use quorate_core::store::State;

use self::notes::{ApplicationReach, ReachReport, UnheardConfig};
use self::overlap::KeyOverlaps;
use self::subject::{ChangeSummary, ReachSubject};
use super::model::holdings::{HolderGroup, HolderSurvey, HoldingGap, HoldingMode};
use crate::auth::Caller;
use crate::domain::config::masking::versions;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Maximum number of applications in a report, and of notes of each kind for one application.
const MAX_APPLICATIONS: usize = 1000;
const MAX_NOTES: usize = 20;

/// Returns the notes on a change for the holders of its configs. Blocking.
pub(crate) fn report(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    subject: &ReachSubject,
    survey: HolderSurvey,
    deadline: Instant,
) -> ReachReport {
    let HolderSurvey { groups, mut gaps } = survey;
    let change = subject.summarize(state, caller, &groups, &mut gaps, deadline);
    let mut overlaps = KeyOverlaps::new(state, &change, deadline);
    let mut md5s = BTreeMap::new();
    let mut applications = Vec::new();
    for groups in groups.chunk_by(|one, other| one.application == other.application) {
        if applications.len() == MAX_APPLICATIONS || Instant::now() >= deadline {
            gaps.insert(HoldingGap::Limit);
            break;
        }
        let mut not_listening = unheard(state, &change, groups, &mut md5s);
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

/// The MD5 of each config at a revision, if that version is still stored.
type RevisionMd5s<'a> = BTreeMap<(&'a str, Option<u64>), Option<[u8; 16]>>;

/// Returns the changed configs that an application holds without listening.
fn unheard<'a>(
    state: &State,
    change: &ChangeSummary,
    groups: &'a [HolderGroup],
    md5s: &mut RevisionMd5s<'a>,
) -> Vec<UnheardConfig> {
    let mut all = BTreeMap::new();
    for group in groups {
        for (key, holding) in group.configs.iter().filter(|it| it.1.mode != HoldingMode::Listens) {
            let Some(changed) = change.configs.get(key) else { continue };
            let revision = holding.version.revision;
            let stored = || Some(versions::received(state, key, revision, None)?.md5.0);
            let md5 = holding
                .version
                .md5
                .or_else(|| *md5s.entry((key.as_str(), revision)).or_insert_with(stored));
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
