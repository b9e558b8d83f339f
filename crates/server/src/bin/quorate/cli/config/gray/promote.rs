//! Runs `quorate config gray promote`, which publishes a gray release to all clients.

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::{ChangesResult, HistoryOperation, HistoryRow};
use serde_json::json;

use super::args::GrayPromoteArgs;
use super::{Releases, stop};
use crate::cli::config::history;
use crate::cli::safe_changes::submit::plan::AtomicPlan;
use crate::cli::safe_changes::submit::report::{DryRunText, Submitted, Verdict};
use crate::cli::safe_changes::submit::{Submission, submit};
use crate::client::change_request::{is_up_to_date, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{print, print_error};

const APPROVAL_ADVICE: &str = "a promotion cannot wait for a rollout, so publish the release's content \
    with `config publish --request-approval`, or have an administrator pass --emergency";

/// How the formal content compares with the content that it had when a gray release started.
enum FormalContent {
    Unchanged,
    /// It differs, and was last written at this revision.
    Changed {
        revision: u64,
    },
    /// The history no longer has the start of the release, or the version at that time.
    Unknown,
}

impl FormalContent {
    /// Compares `live` with the version at the start. `entries` are ordered newest first.
    fn since_start(release: &str, entries: &[HistoryRow], live: &CurrentConfig) -> Self {
        // Replacing a release does not merge later publishes into it, so only its creation counts.
        let is_own = |it: &HistoryRow| it.gray_name.as_deref() == Some(release);
        let created =
            entries.iter().position(|it| is_own(it) && it.operation == HistoryOperation::Create);
        // Deleting the config withdraws the release, and its next start is recorded as an update.
        let mut since_creation = entries.iter().take(created.unwrap_or(usize::MAX));
        let deleted = since_creation
            .position(|it| it.gray_name.is_none() && it.operation == HistoryOperation::Remove);
        let restarted = deleted.and_then(|at| entries.iter().take(at).rposition(is_own));
        let Some(start) = restarted.or(created) else { return Self::Unknown };
        let later: Vec<_> =
            entries.iter().take(start).filter(|it| it.gray_name.is_none()).collect();
        let (Some(newest), Some(oldest)) = (later.first(), later.last()) else {
            return Self::Unchanged;
        };
        // An entry stores the version that its change replaced, unless it is a creation.
        let md5_at_start = match (oldest.operation, &oldest.md5) {
            (HistoryOperation::Create, _) => None,
            (_, None) => return Self::Unknown,
            (_, md5) => md5.clone(),
        };
        if md5_at_start == live.md5() {
            Self::Unchanged
        } else {
            Self::Changed { revision: newest.revision }
        }
    }
}

impl Releases<'_> {
    /// Publishes a gray release's content to all clients and then stops the gray release. In the
    /// reverse order, its clients would briefly see the old content.
    pub(super) async fn promote(&self, args: &GrayPromoteArgs) -> Result<CommandOutput> {
        let ctx = self.ctx;
        let name = &args.release.config.resolve(ctx)?;
        let selector = &args.release.selector();
        // This read comes first, so that the node has caught up before it returns the release and
        // the history. The publish expects this version, so it cannot revert an even later one.
        let live = ctx.fetch_latest(name).await?;
        let release = self.existing(name, selector).await?;
        let content = release.content.as_str();
        let release_name = release.rule.release_name();
        let refusal = if args.force || live.content() == Some(content) {
            None
        } else {
            self.refusal(name, &release_name, &live).await?
        };
        let mut diff = String::new();
        if args.dry_run || refusal.is_some() {
            let title = name.to_string();
            let before = live.side(name, &title);
            diff = ctx.local_diff(before, before.with(&release_name, Some(content))).await?;
        }
        if let Some(reason) = refusal {
            return self.report_refusal(args, &diff, reason);
        }
        let metadata = FileMetadata {
            encrypted_data_key: Some(release.encrypted_data_key.clone()),
            ..FileMetadata::default()
        };
        let is_published = is_up_to_date(content, &metadata, &live);
        // Stopping the release needs what a publish needs, so a dry run always checks the publish.
        let change = publish(name, content, &metadata, &live);
        let mut plan = AtomicPlan::single(change, is_published && !args.dry_run);
        let submission = Submission {
            is_dry_run: args.dry_run,
            approval_advice: Some(APPROVAL_ADVICE.to_owned()),
            ..Submission::default()
        };
        let result = match submit(ctx, &mut plan, submission).await? {
            Submitted::Rehearsed(verdict) => {
                return Ok(self.report_dry_run(verdict, is_published, &release_name, &diff));
            }
            Submitted::Written(written) => written.result(),
            Submitted::Unchanged | Submitted::Requested(_) => {
                Received::from(ChangesResult::default())
            }
        };
        let stopped = async {
            let now = self.find(name, selector).await?;
            ensure!(now.is_none_or(|now| now == release), "it changed during the promotion");
            stop(ctx, name, &release.rule).await
        };
        stopped.await.with_context(|| {
            let failure = format!("could not stop gray release {release_name}");
            if is_published {
                failure
            } else {
                format!("published {name} to all clients, but {failure}")
            }
        })?;
        let at = match result.revision {
            None => "; the regular version already had its content".to_owned(),
            Some(revision) => format!(" at revision {revision}"),
        };
        let message = format!("promoted gray release {release_name} of {name}{at}\n");
        Ok(ctx.format_result(&result, message).into())
    }

    /// Returns the reason to refuse a promotion that would revert a later change, if it would.
    async fn refusal(
        &self,
        name: &ResourceName,
        release: &str,
        live: &CurrentConfig,
    ) -> Result<Option<String>> {
        let entries = history::all_entries(self.ctx, name).await?;
        Ok(match FormalContent::since_start(release, &entries, live) {
            FormalContent::Unchanged => None,
            FormalContent::Changed { revision } => Some(format!(
                "the regular version of {name} changed at revision {revision}, after gray release \
                 {release} started, and promoting would replace that change. Publish content that \
                 has both changes and stop the release, or pass --force to apply the diff"
            )),
            FormalContent::Unknown => {
                print_error(&format!(
                    "warning: cannot check whether {name} has changed since gray release {release} \
                     started: that part of its history is no longer available"
                ));
                None
            }
        })
    }

    fn report_dry_run(
        &self,
        mut verdict: Verdict,
        is_published: bool,
        release: &str,
        diff: &str,
    ) -> CommandOutput {
        if is_published {
            // The real command would not send the content.
            let is_about_content =
                |code: &str| matches!(code, "invalid_content" | "quota_exceeded");
            verdict.refusals.retain(|it| !is_about_content(&it.error.code));
        }
        let text = DryRunText {
            preview: diff,
            noun: "promotion",
            effect: &format!("gray release {release} would be promoted"),
            changes: 1,
            json: json!({"difference": diff}),
        };
        verdict.output(self.ctx, text)
    }

    /// Shows the diff of a promotion that would revert a later change.
    fn report_refusal(
        &self,
        args: &GrayPromoteArgs,
        diff: &str,
        reason: String,
    ) -> Result<CommandOutput> {
        let ctx = self.ctx;
        if !args.dry_run {
            if !ctx.is_json {
                print(diff);
            }
            bail!(reason);
        }
        let report = json!({"difference": diff, "refusal": reason});
        let message = format!("{diff}dry run: the promotion would be rejected: {reason}\n");
        Ok(CommandOutput { is_success: false, text: ctx.format_result(&report, message) })
    }
}
