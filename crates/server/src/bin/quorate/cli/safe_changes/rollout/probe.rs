//! `--probe`: adds a `probe` gate to a strategy, which is then sent inline.

use std::num::NonZeroU16;

use anyhow::{Context as _, Result, bail};
use quorate::codec::form::encoded;
use serde_json::{Value, json};

use crate::cli::context::CommandContext;

/// The value of `--probe`. The server validates the characters of the path.
#[derive(Debug, Clone)]
pub(in crate::cli) struct ProbeArgument {
    path: String,
    port: Option<NonZeroU16>,
}

impl ProbeArgument {
    /// Parses `/PATH` or `:PORT/PATH`.
    pub(super) fn parse(text: &str) -> Result<Self> {
        const EXPECTED: &str = "expected /PATH or :PORT/PATH, such as /actuator/health";
        let (prefix, path) = text.split_at(text.find('/').context(EXPECTED)?);
        let port = match prefix.strip_prefix(':') {
            Some(port) => Some(port.parse().ok().context(EXPECTED)?),
            None if prefix.is_empty() => None,
            None => bail!(EXPECTED),
        };
        Ok(Self { path: path.to_owned(), port })
    }

    fn gate(&self) -> Value {
        match self.port {
            Some(port) => json!({"type": "probe", "path": self.path, "port": port}),
            None => json!({"type": "probe", "path": self.path}),
        }
    }

    /// Returns the `chosen` strategy, by default `standard`, with the gate.
    pub(super) async fn add_to(
        &self,
        ctx: &CommandContext,
        namespace: &str,
        chosen: Option<Value>,
    ) -> Result<Value> {
        let chosen = chosen.unwrap_or_else(|| "standard".into());
        let mut strategy = match chosen.as_str() {
            Some("default" | "standard") => standard(ctx, namespace).await?,
            Some("none") => bail!(
                "--probe checks the steps of a rollout, and `--rollout none` has no steps. Omit \
                 `--rollout none` to use the steps of standard"
            ),
            Some(_) => bail!(
                "--probe cannot change the strategy {chosen}. {}",
                self.policy_advice(namespace, &chosen.to_string())
            ),
            None => chosen,
        };
        let fields = strategy.as_object_mut().context("the strategy must be a JSON object")?;
        let gates = fields.entry("gates").or_insert_with(|| json!([])).as_array_mut();
        let gates = gates.context("the strategy's gates must be an array")?;
        if !gates.contains(&self.gate()) {
            gates.push(self.gate());
        }
        Ok(strategy)
    }

    /// Explains how to add the gate to a strategy of the policy. `name` is in quotes.
    pub(in crate::cli::safe_changes) fn policy_advice(
        &self,
        namespace: &str,
        name: &str,
    ) -> String {
        format!(
            "Add the gate to {namespace}/QUORATE/policy.json, as in \"strategies\": {{{name}: \
             {{\"gates\": [{}]}}}}, and use --rollout without --probe",
            self.gate()
        )
    }
}

/// Returns the namespace's `standard`, which its policy can redefine.
async fn standard(ctx: &CommandContext, namespace: &str) -> Result<Value> {
    let path = format!("/quorate/v1/policy?namespace={}", encoded(namespace));
    let policy: Value =
        ctx.server.get_json(&path).await.context("cannot read the strategy standard")?;
    // An invalid policy has no strategies. The server reports that when it rejects the rollout.
    Ok(policy.pointer("/strategies/standard").cloned().unwrap_or_else(|| json!({})))
}
