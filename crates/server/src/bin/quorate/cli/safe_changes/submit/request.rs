//! Sends one batch to the route that the flags select: for its plan, as a dry run or for real.

use anyhow::{Result, bail};
use quorate::api::native_types::config::ChangesResult;
use quorate::api::native_types::plan::{DiffScope, ExpectedVersion};
use quorate::api::native_types::rollout::RolloutView;
use serde_json::{Value, json};

use super::plan::{BuildingRoute, PlannedBatch};
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::cli::safe_changes::rollout::wait::ROLLOUTS_PATH;
use crate::client::change_request::{CHANGES_PATH, ConfigChange, RequestPurpose};
use crate::client::failover::NoResponse;
use crate::client::response::{Received, parse_response};
use crate::client::server_release::ServerTooOld;
use crate::terminal::output::{plain_text, pluralize};

/// If the connection fails while content larger than this is uploaded, the CLI suspects the
/// server's request size limit. Such content may not fit in the socket buffers, so the server can
/// close the connection during the upload.
const LARGE_CONTENT_BYTES: usize = 64 << 10;

/// The optional parts of the server's plan.
#[derive(Clone, Copy, Default)]
pub(super) struct PlanParts {
    pub(super) diffs: DiffScope,
    pub(super) counts_listeners: bool,
    pub(super) finds_secrets: bool,
}

/// The response to a batch that the server has accepted.
pub(super) enum Accepted {
    /// The response of a route that writes, or that builds the changes of a rollout.
    Result(Box<Received<ChangesResult>>),
    Rollout {
        /// In a dry run, the ID is 0 unless an open rollout already has the changes.
        view: Box<Received<RolloutView>>,
        is_new: bool,
    },
}

impl Accepted {
    /// Returns the ID of the rollout that will make the changes.
    pub(super) fn rollout(&self) -> Option<u64> {
        match self {
            Self::Result(result) => result.rollout,
            Self::Rollout { view, .. } => Some(view.id).filter(|id| *id > 0),
        }
    }

    /// Names the revision or the rollout.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Result(result) if result.rollout.is_none() => {
                format!("revision {}", plain_text(&result.revision))
            }
            Self::Result(_) | Self::Rollout { .. } => {
                format!("rollout {}", plain_text(&self.rollout()))
            }
        }
    }

    /// Returns the warnings and notes about the batch.
    pub(super) fn notes(
        &self,
        batch: &PlannedBatch<'_>,
        flags: &RolloutFlags,
        is_dry_run: bool,
    ) -> Vec<String> {
        let (warnings, approvals) = match self {
            Self::Result(result) => {
                let is_direct =
                    result.reverted_rollout.is_some() || !is_dry_run && result.rollout.is_none();
                (&result.warnings, result.required_approvals.or(is_direct.then_some(0)))
            }
            Self::Rollout { view, .. } => (&view.warnings, Some(view.required_approvals)),
        };
        let mut notes: Vec<_> = warnings.iter().map(|it| format!("warning: {it}")).collect();
        // After the write, there is nothing to act on.
        if let Self::Result(result) = self
            && let Some(id) = result.reverted_rollout.filter(|_| is_dry_run)
        {
            notes.push(format!("note: this is the revert of rollout {id}, which no policy blocks"));
        }
        // An import can have a rollout for each namespace.
        let planned = match self {
            Self::Result(result) => result.plan.as_ref().and_then(|plan| plan.changes.first()),
            Self::Rollout { .. } => None,
        };
        let planned = planned.map(|config| config.name.namespace.clone());
        let namespace = batch.namespaces().pop_first().or(planned);
        let place = namespace.map(|it| format!(" in namespace {it:?}"));
        let place = place.unwrap_or_default();
        match approvals.filter(|_| flags.request_approval) {
            Some(0) => notes.push(format!(
                "note: no approval is required{place}, so the change proceeds without one"
            )),
            // The output of the real request has the number.
            Some(count) if is_dry_run => notes.push(format!(
                "note: the change{place} needs {}",
                pluralize(count as usize, "approval")
            )),
            Some(_) | None => {}
        }
        if let Self::Rollout { view, .. } = self
            && flags.probe.is_some()
            && view.strategy.steps.is_empty()
        {
            notes.push(
                "warning: --probe has no effect, because creations, deletions and changes of the \
                 policy reach all clients at once"
                    .into(),
            );
        }
        notes
    }
}

/// One request.
pub(super) struct BatchRequest<'a> {
    pub(super) batch: &'a PlannedBatch<'a>,
    pub(super) flags: &'a RolloutFlags,
    pub(super) is_dry_run: bool,
    /// Whether an open rollout with the same changes serves as the result, and another one conflicts.
    pub(super) attaches: bool,
    /// The versions that the plan saw.
    pub(super) expected: &'a [ExpectedVersion],
}

impl BatchRequest<'_> {
    /// Returns the route and the body of the request, unless the changes become a rollout.
    fn direct(&self, ctx: &CommandContext) -> (&'static str, Value) {
        let flags = self.flags;
        let (path, mut body) = match self.batch {
            PlannedBatch::Configs(changes) => (CHANGES_PATH, json!({"changes": changes})),
            PlannedBatch::Built { route: BuildingRoute::Rollback, body, .. } => {
                ("/quorate/v1/changes/rollback", body.clone())
            }
            PlannedBatch::Built { route: BuildingRoute::Restore, body, .. } => {
                let mut body = body.clone();
                set_flag(&mut body, "attach", flags.request_approval && self.attaches);
                ("/quorate/v1/restore", body)
            }
        };
        set(&mut body, "waitForListeners", flags.wait.then_some("all"));
        set(&mut body, "note", ctx.note.as_deref());
        set(&mut body, "emergency", ctx.emergency.as_deref());
        set_flag(&mut body, "requestApproval", flags.request_approval && !self.creates_rollout());
        set_flag(&mut body, "dryRun", self.is_dry_run);
        self.set_expected(&mut body);
        (path, body)
    }

    fn set_expected(&self, body: &mut Value) {
        set(body, "expected", (!self.expected.is_empty()).then(|| json!(self.expected)));
    }

    /// Returns whether the request goes to the route of rollouts.
    pub(super) fn creates_rollout(&self) -> bool {
        matches!(self.batch, PlannedBatch::Configs(_)) && self.flags.is_requested()
    }

    /// Fetches the plan of a dry run. That of a rollout describes its changes as a direct write.
    pub(super) async fn plan(
        &self,
        ctx: &CommandContext,
        PlanParts { diffs, counts_listeners, finds_secrets }: PlanParts,
        purpose: RequestPurpose,
    ) -> Result<Received<ChangesResult>> {
        let (path, body) = self.direct(ctx);
        let parts = match diffs {
            DiffScope::None if counts_listeners => "diffs=none",
            // A command that shows no diff shows no count, and need not wait for a slow node.
            DiffScope::None => "diffs=none&listeners=false",
            DiffScope::Existing => "diffs=existing",
            DiffScope::Single => "diffs=single&listeners=false",
            DiffScope::All => "diffs=all",
        };
        let secrets = if finds_secrets { "&secrets=true" } else { "" };
        let path =
            format!("{path}?plan=true&{parts}{secrets}&mask=built-in&reveal={}", ctx.is_revealed);
        let publishes = self.batch.changes().iter().filter_map(ConfigChange::as_publish);
        let bytes: usize = publishes.map(|it| it.content.len()).sum();
        let too_large = format!(
            "content of {bytes} bytes exceeds the server's request limit (form_body_max_bytes)"
        );
        // This is the first request that carries the content. A server that rejects it as too large can
        // close the connection before the client reads the 413.
        let result: Received<ChangesResult> = match ctx.server.post_for(purpose, &path, &body).await
        {
            Ok(response) if response.status == 413 && bytes > 0 => bail!(too_large),
            Ok(response) => parse_response(&response)?,
            Err(error)
                if bytes > LARGE_CONTENT_BYTES
                    && error.is::<NoResponse>()
                    && ctx.server.get("/v3/console/health/liveness").await.is_ok() =>
            {
                bail!("the server closed the connection, probably because {too_large}");
            }
            Err(error) => return Err(error),
        };
        // A load balancer can pass the request to another node than the one that the CLI has checked.
        if result.plan.is_none() {
            let feature = "plans".to_owned();
            return Err(ServerTooOld::Lacks { release: None, feature }.into());
        }
        Ok(result)
    }

    pub(super) async fn send(&self, ctx: &CommandContext) -> Result<Accepted> {
        self.send_for(ctx, RequestPurpose::Requested).await
    }

    pub(super) async fn send_for(
        &self,
        ctx: &CommandContext,
        purpose: RequestPurpose,
    ) -> Result<Accepted> {
        if self.creates_rollout() {
            return self.create_rollout(ctx, self.batch.changes(), purpose).await;
        }
        let (path, body) = self.direct(ctx);
        let result = parse_response(&ctx.server.post_for(purpose, path, &body).await?)?;
        if !self.is_dry_run {
            for publish in self.batch.changes().iter().filter_map(ConfigChange::as_publish) {
                seen_namespaces::note(&publish.name.namespace);
            }
        }
        Ok(Accepted::Result(Box::new(result)))
    }

    async fn create_rollout(
        &self,
        ctx: &CommandContext,
        changes: &[ConfigChange],
        purpose: RequestPurpose,
    ) -> Result<Accepted> {
        let namespace = changes.first().map(|it| it.name().namespace).unwrap_or_default();
        let mut body = json!({"changes": changes});
        // Without a strategy, the server takes the least that the policy accepts.
        set(&mut body, "strategy", self.flags.strategy(ctx, &namespace).await?);
        set(&mut body, "notBefore", self.flags.at);
        set(&mut body, "reason", ctx.note.as_deref());
        set_flag(&mut body, "attach", self.attaches);
        set_flag(&mut body, "dryRun", self.is_dry_run);
        self.set_expected(&mut body);
        let mut response = ctx.server.post_for(purpose, ROLLOUTS_PATH, &body).await?;
        let is_new = response.status == 201;
        if is_new {
            response.status = 200;
        }
        Ok(Accepted::Rollout { view: Box::new(parse_response(&response)?), is_new })
    }
}

/// Adds a field that has a value.
fn set(body: &mut Value, name: &str, value: Option<impl Into<Value>>) {
    if let (Some(fields), Some(value)) = (body.as_object_mut(), value) {
        fields.insert(name.to_owned(), value.into());
    }
}

fn set_flag(body: &mut Value, name: &str, is_set: bool) {
    set(body, name, is_set.then_some(true));
}
