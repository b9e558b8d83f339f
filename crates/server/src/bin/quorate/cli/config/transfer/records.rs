//! Reads the cluster's records of what `apply` last wrote, and updates those that need no change.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use quorate::api::native_types::applied::{
    AppliedDigests, AppliedPage, AppliedResult, AppliedUpdate, AppliedUpdates, MAX_APPLIED_RECORDS,
};
use quorate::codec::form::encoded;

use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::client::response::error_status;
use crate::terminal::output::{pluralize, print_error};

const APPLIED_PATH: &str = "/quorate/v1/applied";

/// The digests of the files that were last applied.
pub(super) type AppliedFiles = BTreeMap<ResourceName, AppliedDigests>;

/// The result of reading the records.
pub(super) enum AppliedRecords {
    Kept(AppliedFiles),
    /// The cluster's feature level has no records.
    Disabled,
    /// The request was denied, so no record is known, and none is written.
    Denied,
    /// The command does not use records.
    Unused,
}

impl AppliedRecords {
    /// Reads the records that the user may see, for each of the [`super::queries`].
    pub(super) async fn load(ctx: &CommandContext, queries: &[String]) -> Result<Self> {
        let mut files = AppliedFiles::new();
        for query in queries {
            let mut after = String::new();
            loop {
                let path = format!("{APPLIED_PATH}?{query}{after}");
                let page = match ctx.server.get_json::<AppliedPage>(&path).await {
                    Err(error) if error_status(&error) == Some(403) => return Ok(Self::Denied),
                    page => page?,
                };
                if !page.is_enabled {
                    return Ok(Self::Disabled);
                }
                let rows = page.records.iter();
                files.extend(rows.map(|row| (ResourceName::from(&row.name), row.digests())));
                let Some(next) = page.next else { break };
                after = format!("after={}", encoded(&next));
            }
        }
        Ok(Self::Kept(files))
    }

    /// Returns the warning for a command that relies on the records, if it lacks them.
    pub(super) const fn warning(&self) -> Option<&'static str> {
        match self {
            Self::Disabled => Some(
                "the cluster's feature level is below 12, so apply overwrites changes that were made \
                 on the server; to detect them, pass --base",
            ),
            Self::Denied => Some(
                "access to the apply records was denied, so apply neither uses nor updates them",
            ),
            Self::Kept(_) | Self::Unused => None,
        }
    }

    /// Returns the records to compare with, unless the command overwrites without a comparison.
    pub(super) fn known(&self) -> Option<&AppliedFiles> {
        static NONE: AppliedFiles = AppliedFiles::new();
        self.files().or(matches!(self, Self::Denied).then_some(&NONE))
    }

    /// Returns the records, if the command can write them.
    pub(super) const fn files(&self) -> Option<&AppliedFiles> {
        match self {
            Self::Kept(files) => Some(files),
            Self::Disabled | Self::Denied | Self::Unused => None,
        }
    }
}

/// Builds the update that deletes the record of a configuration that does not exist.
pub(super) fn forgetting(name: &ResourceName) -> AppliedUpdate {
    let ResourceName { namespace, group, name: data_id } = name.clone();
    AppliedUpdate { namespace, group, data_id, revision: None, expected_md5: None, applied: None }
}

/// Writes records without changing their configurations. A missing record can only cause a conflict
/// later, so a failure is a warning unless the command has nothing else to do.
pub(super) async fn update(
    ctx: &CommandContext,
    updates: &[AppliedUpdate],
    has_changes: bool,
) -> Result<()> {
    const EFFECT: &str = "so a later apply may report a conflict";
    let result = send(ctx, updates).await;
    let result = result.with_context(|| format!("cannot update the apply records, {EFFECT}"));
    let total = match result {
        Err(error) if has_changes => {
            print_error(&format!("warning: {error:#}"));
            return Ok(());
        }
        result => result?,
    };
    for (count, reason) in [
        (total.denied, "you lack the permission to write"),
        (total.outdated, "changed during this command"),
    ] {
        if count > 0 {
            let subject = pluralize(count, "configuration");
            print_error(&format!("warning: did not record {subject} that {reason}, {EFFECT}"));
        }
    }
    Ok(())
}

async fn send(ctx: &CommandContext, updates: &[AppliedUpdate]) -> Result<AppliedResult> {
    let mut total = AppliedResult::default();
    for batch in updates.chunks(MAX_APPLIED_RECORDS) {
        let request = AppliedUpdates { records: batch.to_vec() };
        match ctx.server.post_json::<AppliedResult>(APPLIED_PATH, &request).await {
            Ok(result) => {
                total.denied += result.denied;
                total.outdated += result.outdated;
            }
            Err(error) if error_status(&error) == Some(403) => total.denied += batch.len(),
            Err(error) => return Err(error),
        }
    }
    Ok(total)
}
