//! Runs `quorate config gray promote`, which publishes a gray release to all clients.

use anyhow::{Context as _, Result, ensure};
use quorate::api::native_types::config::{ChangesResult, GrayBase, GrayWithContent, VersionAt};
use quorate::api::native_types::plan::DiffScope;
use quorate::codec::form::encoded;
use serde_json::json;

use super::args::GrayPromoteArgs;
use super::{GRAY_LIST, Releases, stop};
use crate::cli::safe_changes::submit::plan::{AtomicPlan, ChangePlan as _};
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
        let is_rehearsal = args.dry_run || refusal.is_some();
        let metadata = FileMetadata {
            encrypted_data_key: Some(release.encrypted_data_key.clone()),
            ..FileMetadata::default()
        };
        let is_published = is_up_to_date(content, &metadata, &live);
        // Stopping the release needs what a publish needs, so a dry run always checks the publish.
        let change = publish(name, content, &metadata, &live);
        let mut plan = AtomicPlan::single(change, is_published && !is_rehearsal);
        plan.file = Some(release_name.clone());
        let submission = Submission {
            is_dry_run: is_rehearsal,
            force: args.force,
            diffs: if is_rehearsal { DiffScope::All } else { DiffScope::None },
            approval_advice: Some(APPROVAL_ADVICE.to_owned()),
            ..Submission::default()
        };
        let result = match submit(ctx, &mut plan, submission).await? {
            Submitted::Rehearsed(mut verdict) => {
                let diff = plan.preview();
                if let Some(reason) = refusal {
                    if !args.dry_run && !ctx.is_json {
                        print(diff);
                    }
                    verdict.add_mistake(format!("{reason}. {OVERWRITE_ADVICE}"), args.dry_run)?;
                }
                return Ok(self.report_dry_run(verdict, is_published, &release_name, diff));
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
}
