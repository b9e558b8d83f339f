//! Runs `quorate config gray promote`, which publishes a gray release to all clients.

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::{ChangesResult, GrayBase, GrayWithContent, VersionAt};
use quorate::codec::form::encoded;
use serde_json::json;

use super::args::GrayPromoteArgs;
use super::{GRAY_LIST, Releases, stop};
use crate::cli::safe_changes::submit::plan::AtomicPlan;
use crate::cli::safe_changes::submit::report::{DryRunText, Submitted, Verdict};
use crate::cli::safe_changes::submit::{Submission, submit};
use crate::client::change_request::{is_up_to_date, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{print, print_error};

const APPROVAL_ADVICE: &str = "a promotion cannot wait for a rollout, so publish the release's content \
    with `config publish --request-approval`, or have an administrator pass --emergency";

const OVERWRITE_ADVICE: &str = "Publish content that has both changes and stop the release, or pass \
    --force to apply the diff";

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
        let mut refusal = self.overwritten_change(name, &release_name).await?;
        if let Some(reason) = refusal.take_if(|_| args.force) {
            print_error(&format!("warning: {reason}"));
        }
        let refusal = refusal.map(|reason| format!("{reason}. {OVERWRITE_ADVICE}"));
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

    /// Describes the later change that the promotion would revert, if there is one.
    async fn overwritten_change(
        &self,
        name: &ResourceName,
        release: &str,
    ) -> Result<Option<String>> {
        let path = format!(
            "{GRAY_LIST}/release?{}&name={}&withBase=true&consistency=linearizable",
            name.query("dataId"),
            encoded(release)
        );
        let found: GrayWithContent = self.ctx.server.get_json(&path).await?;
        let GrayBase { version, overwritten_revision } =
            found.base.context("the server's response lacks the base of the gray release")?;
        let effect = if matches!(version, VersionAt::Trimmed | VersionAt::Unreadable) {
            "promoting would replace changes that the history no longer has"
        } else {
            "promoting would replace that change"
        };
        Ok(overwritten_revision.map(|revision| {
            format!(
                "the regular version of {name} changed at revision {revision}, after gray release \
                 {release} started, and {effect}"
            )
        }))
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
