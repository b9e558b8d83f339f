//! Builds the strategy that `--rollout` and `--probe` request.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use quorate::codec::bounded_json::name_limit;
use serde_json::Value;

use super::args::RolloutFlags;
use crate::cli::context::CommandContext;
use crate::terminal::text_file;

impl RolloutFlags {
    /// Returns the value of `strategy` for a rollout in `namespace`, if the flags choose one.
    pub(in crate::cli::safe_changes) async fn strategy(
        &self,
        ctx: &CommandContext,
        namespace: &str,
    ) -> Result<Option<Value>> {
        let chosen = self.rollout.as_deref().map(read_strategy).transpose()?;
        match &self.probe {
            Some(probe) => probe.add_to(ctx, namespace, chosen).await.map(Some),
            None => Ok(chosen),
        }
    }
}

/// Returns the value of `strategy` for the argument of `--rollout`.
fn read_strategy(argument: &str) -> Result<Value> {
    let text = if argument.trim_start().starts_with('{') {
        argument.to_owned()
    } else if argument.ends_with(".json") || argument.contains('/') {
        text_file::read_unicode(Path::new(argument))
            .with_context(|| format!("cannot read the strategy file {argument}"))?
    } else {
        return Ok(argument.into());
    };
    let strategy: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(name_limit)
        .with_context(|| format!("the strategy {argument} is not valid JSON"))?;
    // The server reads null as no strategy, and would publish to all clients at once.
    ensure!(!strategy.is_null(), "the strategy {argument} is null; expected an object with steps");
    Ok(strategy)
}
