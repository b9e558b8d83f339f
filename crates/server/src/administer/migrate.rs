//! `quorate migrate`: from a Nacos cluster to this one, while its clients go on.

mod copy;
mod details;
mod follow;
mod inventory;
mod mirror;
mod persistent;
mod progress;
mod services;
mod sides;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;

pub(crate) use self::inventory::Choice;

use self::copy::{Copier, CopyReport};
use self::inventory::Inventory;
use super::access::Password;
use super::client::{Reach, Remote};
use super::data::{Desk, Name, PUBLIC};
use super::import::{self, credentials};
use super::nacos::{NAMESPACES, Nacos};
use super::show::{row, table};
use super::{FAILED, Printout, UNKNOWN, finish_with, tables};
use crate::access::rules::{MIGRATION_DATA_ID, RULES_GROUP};

/// Requests that are on their way at one time, to either side.
const AT_ONCE: usize = 16;

/// Where it is moved from.
#[derive(Debug)]
pub(crate) enum MigrationSource {
    Server {
        url: String,
        login: Option<(String, Password)>,
    },
    /// Files with the tables of its database, or folders of such files.
    Tables(Vec<PathBuf>),
}

/// A part of the way.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MigrationStep {
    Plan,
    Copy,
    /// Both sides are looked at each so often. A side that has lost much is believed only if that is said.
    Follow {
        every: Duration,
        trusts_losses: bool,
    },
    Verify,
    Finish {
        is_forced: bool,
    },
}

/// What to do, and to which cluster.
#[derive(Debug)]
pub(crate) struct MigrateTask {
    pub(crate) reach: Reach,
    pub(crate) is_json: bool,
    pub(crate) origin: MigrationSource,
    pub(crate) choice: Choice,
    /// What is here and differs is overwritten.
    pub(crate) replaces: bool,
    pub(crate) step: MigrationStep,
}

/// The name of the marker.
fn marker() -> Name {
    Name::new(PUBLIC, RULES_GROUP, MIGRATION_DATA_ID)
}

/// Returns whether a config is left out of the migration. Writing this group requires the `a` action in Quorate
/// but only `w` in Nacos, so migrating it would let any Nacos writer change validation rules.
fn is_reserved(name: &Name) -> bool {
    name.group == RULES_GROUP
}

/// Returns the report line for a reserved config. The migration's own state needs none.
fn reserved_note(name: &Name) -> Option<String> {
    (is_reserved(name) && *name != marker()).then(|| {
        format!(
            "{name}: not migrated, because group {RULES_GROUP} is reserved; review it and publish it with \
             quorate config"
        )
    })
}

impl MigrateTask {
    /// Does it, prints what came of it, and makes that an exit code: 0 all is well, 1 not, and 2 where both sides
    /// could not be compared.
    pub(crate) fn run(self) -> ExitCode {
        let is_comparison = matches!(self.step, MigrationStep::Verify);
        finish_with(self.perform(), if is_comparison { UNKNOWN } else { FAILED })
    }

    async fn perform(self) -> Result<Printout, String> {
        let Self { reach, is_json, origin, choice, replaces, step } = self;
        let desk = Desk { server: Remote::open(&reach)?, is_json, namespace: None };
        let here = Nacos::here(desk.server.again());
        let ca_file = reach.ca_file.as_deref();
        let (url, nacos) = match origin {
            MigrationSource::Server { url, login } => {
                let login = credentials(login)?;
                let login = login.as_ref().map(|(name, password)| (&**name, &**password));
                let nacos = Nacos::open(&url, ca_file, login, NAMESPACES).await?;
                let id = nacos.cluster_id().await;
                if id.is_some() && id == here.cluster_id().await {
                    return Err(format!(
                        "{url} is a node of the cluster to which all is to be moved"
                    ));
                }
                (url, nacos)
            }
            MigrationSource::Tables(paths) => {
                let all = Inventory::of_tables(tables::all(&paths)?, &choice);
                return match step {
                    MigrationStep::Plan | MigrationStep::Copy => {
                        copied(&desk, &here, &all, replaces, matches!(step, MigrationStep::Plan))
                            .await
                    }
                    MigrationStep::Follow { .. }
                    | MigrationStep::Verify
                    | MigrationStep::Finish { .. } => {
                        Err("tables are only planned and copied: name a server with --from"
                            .to_owned())
                    }
                };
            }
        };
        match step {
            MigrationStep::Plan | MigrationStep::Copy => {
                let all = Inventory::of_server(&nacos, &choice).await?;
                copied(&desk, &here, &all, replaces, matches!(step, MigrationStep::Plan)).await
            }
            MigrationStep::Follow { every, trusts_losses } => {
                follow::follow(&desk, (&url, nacos), here, &choice, (every, trusts_losses)).await
            }
            MigrationStep::Verify => verify::verify(&desk, &nacos, &here, &choice).await,
            MigrationStep::Finish { is_forced } => {
                verify::finish(&desk, &nacos, &here, &choice, is_forced).await
            }
        }
    }
}

async fn copied(
    desk: &Desk,
    here: &Nacos,
    all: &Inventory,
    replaces: bool,
    is_dry_run: bool,
) -> Result<Printout, String> {
    let report = Copier { desk, here, replaces, is_dry_run }.copy(all).await?;
    let healthy = report.kinds.iter().all(|(_, tally)| tally.refused.is_empty());
    let text = if desk.is_json {
        let kinds: serde_json::Map<_, _> =
            report.kinds.iter().map(|(kind, tally)| ((*kind).to_owned(), json!(tally))).collect();
        let all = json!({"kinds": kinds, "access": report.access, "notes": report.notes});
        format!("{all:#}\n")
    } else {
        shown(&report, replaces, is_dry_run)
    };
    Ok(Printout { text, healthy })
}

/// Lines of a list below its title.
fn listed(text: &mut String, title: &str, lines: &[String]) {
    if !lines.is_empty() {
        text.push_str(&format!("{title}\n"));
        lines.iter().for_each(|line| text.push_str(&format!("  {line}\n")));
    }
}

fn shown(report: &CopyReport, replaces: bool, is_dry_run: bool) -> String {
    let copied = if is_dry_run { "TO COPY" } else { "COPIED" };
    let mut lines = vec![row(["", "THERE", "HERE ALREADY", copied, "DIFFERENT", "REFUSED"])];
    for (kind, it) in &report.kinds {
        let counts = [it.found, it.same, it.copied, it.different.len(), it.refused.len()];
        let [found, same, copied, different, refused] = counts.map(|count| count.to_string());
        lines.push(row([(*kind).to_owned(), found, same, copied, different, refused]));
    }
    let mut text = table(&lines);
    for (kind, tally) in &report.kinds {
        let title = format!("DIFFERENT {kind}: they stay as they are here without --replace");
        listed(&mut text, &title, &tally.different);
        listed(&mut text, &format!("REFUSED {kind}"), &tally.refused);
    }
    listed(&mut text, "NOT TAKEN", &report.notes);
    if let Some(access) = &report.access {
        text.push_str("\nusers, roles and permissions: ");
        text.push_str(&import::shown(access, replaces, false));
    }
    if is_dry_run {
        text.push_str("nothing was written\n");
    }
    text
}
