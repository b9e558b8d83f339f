//! Prints the warnings in the server's plan, and stops a command at its mistakes.

use anyhow::{Result, anyhow};
use quorate::api::native_types::plan::{Finding, PlanReport, PlannedConfig};
use quorate::codec::shell;

use super::plan::PlannedBatch;
use super::request::{BatchRequest, PlanParts};
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::cli::safe_changes::rollout::args::RolloutFlags;
use crate::client::change_request::{ConfigChange, ConfigPublish, RequestPurpose};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::{DEFAULT_GROUP, ResourceName};
use crate::terminal::output::print_error;

/// The error for a plan with mistakes. Each names its configuration and the way to proceed.
#[derive(Debug, thiserror::Error)]
#[error("{}\nNothing was changed", .0.join("\n"))]
pub(in crate::cli) struct Mistakes(Vec<String>);

/// A mistake that the command recognizes itself, unlike the findings in the server's plan.
pub(in crate::cli) struct CommandMistake {
    pub(in crate::cli) name: ResourceName,
    pub(in crate::cli) cause: String,
    /// The way to proceed.
    pub(in crate::cli) advice: String,
}

/// The findings of a plan, as the command reports them.
#[derive(Default)]
pub(in crate::cli) struct SortedFindings {
    pub(in crate::cli) warnings: Vec<String>,
    pub(super) mistakes: Vec<(ResourceName, String)>,
}

impl SortedFindings {
    /// Sorts the findings. With `force`, mistakes are warnings. `source` returns a configuration's file.
    pub(in crate::cli) fn of(
        ctx: &CommandContext,
        plan: &PlanReport,
        force: bool,
        source: impl Fn(&ResourceName) -> Option<String>,
    ) -> Self {
        let mut sorted = Self::default();
        for PlannedConfig { name, findings, .. } in &plan.changes {
            let name = ResourceName::from(name);
            for finding in findings {
                let is_group = finding.code == Finding::GROUP_IS_NAMESPACE;
                if is_group && !ctx.two_part_names.lock().contains(&name) {
                    continue;
                }
                if finding.code == Finding::DISPLAY_NAME {
                    seen_namespaces::dismiss(&name.namespace);
                }
                if force || !(finding.is_mistake || is_group) {
                    let text = describe(&name, &name.to_string(), finding);
                    sorted.warnings.push(format!("warning: {text}"));
                    continue;
                }
                let subject = match source(&name) {
                    Some(file) => format!("{name} (from {file})"),
                    None => name.to_string(),
                };
                let text = describe(&name, &subject, finding);
                sorted.mistakes.push((name.clone(), format!("{text}. {}", advice(&name, finding))));
            }
        }
        sorted
    }

    /// Adds a mistake, which is only a warning if it `is_accepted`.
    pub(super) fn add(&mut self, mistake: &CommandMistake, is_accepted: bool) {
        let CommandMistake { name, cause, advice } = mistake;
        if is_accepted {
            self.warnings.push(format!("warning: {cause}"));
        } else {
            self.mistakes.push((name.clone(), format!("{cause}. {advice}")));
        }
    }

    pub(super) fn check(&self) -> Result<(), Mistakes> {
        let texts: Vec<_> = self.mistakes.iter().map(|(_, text)| text.clone()).collect();
        if texts.is_empty() { Ok(()) } else { Err(Mistakes(texts)) }
    }
}

fn describe(name: &ResourceName, subject: &str, finding: &Finding) -> String {
    let Finding { code, text, line, column, format, .. } = finding;
    let position = match (line, column) {
        (Some(line), Some(column)) => format!("line {line}, column {column}: "),
        (Some(line), None) => format!("line {line}: "),
        (None, _) => String::new(),
    };
    match format {
        Some(format) => format!("invalid {format} in {subject}: {position}{text}"),
        None if code == Finding::POLICY => {
            format!("policy of namespace {}: {text}", name.namespace)
        }
        None => format!("{subject}: {position}{text}"),
    }
}

fn advice(name: &ResourceName, finding: &Finding) -> String {
    match finding.code.as_str() {
        Finding::GROUP_IS_NAMESPACE => {
            let meant = ResourceName::new(&name.group, DEFAULT_GROUP, &name.name);
            format!(
                "For the namespace, use the name {}; for the group, use {}",
                shell::quote(&meant.to_string()),
                shell::quote(&name.to_string())
            )
        }
        Finding::DISPLAY_NAME => "To use the name as it is, pass --force".to_owned(),
        Finding::SYNTAX_ERROR => {
            "The current version parses. Correct the content, or pass --force to publish it".into()
        }
        _ => "To publish the content as it is, pass --force".to_owned(),
    }
}

async fn fetch(ctx: &CommandContext, changes: &[ConfigChange]) -> Result<PlanReport> {
    let batch = &PlannedBatch::Configs(changes);
    let flags = &RolloutFlags::default();
    let request = BatchRequest { batch, flags, is_dry_run: true, attaches: false, expected: &[] };
    let result = request.plan(ctx, PlanParts::default(), RequestPurpose::Precheck).await?;
    Ok(result.into_inner().plan.unwrap_or_default())
}

fn report(ctx: &CommandContext, plan: &PlanReport, force: bool) -> Result<()> {
    let findings = SortedFindings::of(ctx, plan, force, |_| None);
    findings.warnings.iter().for_each(|warning| print_error(warning));
    let Err(mistakes) = findings.check() else { return Ok(()) };
    // The server's own validation says more, and --force would not help.
    let invalid = plan.refusals.iter().find(|it| it.code == "invalid_content");
    Err(invalid.map_or_else(|| mistakes.into(), |it| anyhow!("{}", it.message)))
}

/// Prints the warnings about content that another route will store, and fails at a mistake.
pub(in crate::cli) async fn check(
    ctx: &CommandContext,
    changes: &[ConfigChange],
    force: bool,
) -> Result<()> {
    report(ctx, &fetch(ctx, changes).await?, force)
}

/// Fails at the mistakes of a command that submits no change. With `force`, prints them as warnings.
pub(in crate::cli) fn check_own(mistakes: &[CommandMistake], force: bool) -> Result<(), Mistakes> {
    let mut findings = SortedFindings::default();
    for mistake in mistakes {
        findings.add(mistake, force);
    }
    findings.warnings.iter().for_each(|warning| print_error(warning));
    findings.check()
}

/// Fails at a mistake in the name of a new configuration, before the user writes its content.
pub(in crate::cli) async fn check_name(ctx: &CommandContext, name: &ResourceName) -> Result<()> {
    let publish = ConfigPublish::new(name, "{}".to_owned(), FileMetadata::default(), None);
    let mut plan = fetch(ctx, &[publish.into()]).await?;
    plan.refusals.clear();
    let codes = [Finding::DISPLAY_NAME, Finding::GROUP_IS_NAMESPACE];
    for config in &mut plan.changes {
        config.findings.retain(|finding| codes.contains(&finding.code.as_str()));
    }
    report(ctx, &plan, false)
}
