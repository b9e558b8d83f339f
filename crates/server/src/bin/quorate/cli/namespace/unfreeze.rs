//! `quorate namespace unfreeze`: removes freezes from a namespace's policy.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use quorate::api::native_types::config::ChangesResult;
use quorate::api::native_types::policy::PolicyCheckResult;
use quorate::api::native_types::rollout::RolloutView;
use quorate::domain::policy::fields::parse_json;
use quorate::domain::policy::parser::parse_freeze;
use quorate::platform::clock;
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde_json::{Value, json};

use crate::cli::args::data::NoteFlag;
use crate::cli::context::CommandContext;
use crate::client::change_request::{CHANGES_PATH, ConfigChange, publish};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, parse_response};
use crate::terminal::output::{escape_control_chars, plain_text, print_error};

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Removes the freezes that are in effect from QUORATE/policy.json, including weekly \
        ones. If the policy requires approvals, the change is submitted as a rollout."
)]
pub(crate) struct UnfreezeArgs {
    /// Namespace ID
    id: String,
    /// Also cancel the freezes that start on a later date
    #[arg(long)]
    scheduled: bool,
    #[command(flatten)]
    note: NoteFlag,
}

impl UnfreezeArgs {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<String> {
        let id = &self.id;
        let name = ResourceName::new(id, POLICY_GROUP, POLICY_DATA_ID);
        let current = ctx.fetch_for_write(&name).await?;
        let mut policy = parse_json(current.content().unwrap_or("{}").as_bytes())
            .with_context(|| format!("cannot parse {name}"))?;
        let removed = self.remove_freezes(&mut policy);
        let advice = if self.scheduled { "" } else { "; to cancel a later one, pass --scheduled" };
        ensure!(!removed.is_empty(), "namespace {id:?} has no freeze in effect{advice}");
        let listed: Vec<_> = removed.iter().map(|it| format!("- {it}\n")).collect();
        let listed = escape_control_chars(&listed.concat());
        let content = format!("{policy:#}\n");
        let changes =
            [ConfigChange::from(publish(&name, &content, &FileMetadata::default(), &current))];
        let note = self.note.text();
        let emergency = &self.note.emergency;
        let check = match ctx.check_policy(id, &content).await {
            // An emergency needs only the warnings, and must not fail without them.
            Err(_) if emergency.is_some() => PolicyCheckResult::default(),
            check => check?,
        };
        for warning in &check.rollout_warnings {
            print_error(&format!("warning: {warning}"));
        }
        for weekly in removed.iter().filter_map(|it| it.get("weekly")) {
            print_error(&format!(
                "warning: this deletes the weekly freeze {weekly} for all later weeks too. To restore \
                 it, add it to policy.json after this period. If Git has policy.json, remove the \
                 freeze there too until then, or `apply` fails or freezes the namespace again"
            ));
        }
        if emergency.is_some() || check.approvals == 0 {
            let request = json!({"changes": changes, "endFreeze": true, "note": note, "emergency": emergency});
            let result: Received<ChangesResult> =
                ctx.server.post_json(CHANGES_PATH, &request).await?;
            let revision = plain_text(&result.revision);
            let text = format!("{listed}unfroze namespace {id} at revision {revision}\n");
            return Ok(ctx.format_result(&result, text));
        }
        let reason = note.as_deref().unwrap_or("End the freeze");
        let request =
            json!({"changes": changes, "endFreeze": true, "reason": reason, "attach": true});
        let mut response = ctx.server.post("/quorate/v1/rollouts", &request).await?;
        if response.status == 201 {
            response.status = 200;
        }
        let rollout: Received<RolloutView> = parse_response(&response)?;
        let text = format!(
            "{listed}namespace {id} stays frozen until rollout {} is approved\n",
            rollout.id
        );
        Ok(ctx.format_result(&rollout, text))
    }

    /// Removes the selected freezes from a policy, and returns them.
    fn remove_freezes(&self, policy: &mut Value) -> Vec<Value> {
        let Some(Value::Array(freezes)) = policy.get_mut("freezes") else { return Vec::new() };
        let now_ms = clock::unix_ms();
        let is_selected = |json: &Value| {
            parse_freeze(json, "").is_ok_and(|freeze| {
                let is_dated = json.get("until").is_some() && !freeze.window.is_over(now_ms);
                freeze.window.covers(now_ms) || self.scheduled && is_dated
            })
        };
        let (removed, kept) = std::mem::take(freezes).into_iter().partition(is_selected);
        *freezes = kept;
        removed
    }
}
