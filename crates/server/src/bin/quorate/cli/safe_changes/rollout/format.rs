//! Describes rollouts in text.

use std::time::Duration;

use quorate::api::native_types::rollout::{RolloutChangeView, RolloutView};
use quorate::codec::date::iso8601;
use quorate::domain::policy::strategy::step::{RolloutStep, StepSelector};
use quorate::domain::rollout::progress::RolloutState;
use quorate::domain::rollout::record::TimelineEntry;
use quorate::settings::units::format_duration;

use crate::cli::context::CommandContext;
use crate::cli::safe_changes::redelivery;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{escape_control_chars, or_dash, plain_text, pluralize, row, table};

pub(super) fn config_name(rollout: &RolloutView, change: &RolloutChangeView) -> ResourceName {
    ResourceName::new(&rollout.namespace, &change.change.group, &change.change.data_id)
}

/// Names the rollout's config, or counts its configs if it has several.
pub(in crate::cli::safe_changes) fn subject(rollout: &RolloutView) -> String {
    if let Some(name) = &rollout.registry_name {
        return format!("{name} in the AI registry of {}", rollout.namespace);
    }
    match rollout.changes.as_slice() {
        [only] => config_name(rollout, only).to_string(),
        all => format!("{} in {}", pluralize(all.len(), "configuration"), rollout.namespace),
    }
}

fn describe_step(step: &RolloutStep) -> String {
    let clients = match &step.selector {
        StepSelector::Addresses(addresses) => match addresses.as_slice() {
            [only] => only.clone(),
            all => format!("{} addresses", all.len()),
        },
        StepSelector::Labels(expression) => format!("labels {expression}"),
        StepSelector::Count(count) => pluralize(*count, "client"),
        StepSelector::Percent(percent) => format!("{percent}%"),
    };
    let manual = if step.manual { " (manual)" } else { "" };
    format!("{clients} for {}{manual}", format_duration(Duration::from_millis(step.bake_ms)))
}

/// Lists the steps, as in `1 client for 5m, 100% for 5m`.
pub(in crate::cli::safe_changes) fn steps(rollout: &RolloutView) -> String {
    let steps: Vec<_> = rollout.strategy.steps.iter().map(describe_step).collect();
    if steps.is_empty() { "all clients at once".to_owned() } else { steps.join(", ") }
}

/// Returns the current step, as in `2/3`, or `-`.
pub(super) fn position(rollout: &RolloutView) -> String {
    let total = rollout.strategy.steps.len();
    rollout.step.map_or_else(|| "-".to_owned(), |step| format!("{step}/{total}"))
}

/// Describes in one line what the rollout is doing, or why it has ended.
pub(in crate::cli::safe_changes) fn status(rollout: &RolloutView) -> String {
    let detail = match (&rollout.waiting, &rollout.cause, rollout.completed_revision) {
        (Some(waiting), ..) => {
            let blocking = rollout.gates.iter().filter(|it| !it.has_passed());
            blocking.fold(waiting.message.clone(), |text, gate| format!("{text} {}", gate.message))
        }
        (_, _, Some(revision)) => {
            let reverted =
                rollout.reverted.as_ref().map(|it| format!(", undone {}", iso8601(it.time)));
            let note = rollout.timeline.last().map_or("", |it| &it.message);
            format!("Published at revision {revision}{}. {note}", reverted.unwrap_or_default())
        }
        (_, Some(cause), _) => {
            let lost = cause.gate.as_ref().map(|gate| gate.lost_addresses.join(", "));
            let lost = lost.filter(|lost| !lost.is_empty()).map(|lost| format!(" Lost: {lost}."));
            format!("{}{}", cause.message, lost.unwrap_or_default())
        }
        (None, None, None) => step_status(rollout),
    };
    let state =
        if rollout.reverted.is_some() { "reverted".to_owned() } else { state_name(rollout.state) };
    escape_control_chars(&format!("{state}: {}", detail.trim_end()))
}

fn state_name(state: RolloutState) -> String {
    state.as_str().replace('_', " ")
}

fn step_status(rollout: &RolloutView) -> String {
    let mut parts = vec![format!("Step {}", position(rollout))];
    parts.extend(delivery(rollout));
    let gates = rollout.gates.iter();
    parts.extend(gates.map(|gate| format!("{} gate {}", gate.kind, plain_text(&gate.status))));
    parts.extend(rollout.bake_ends.map(|time| format!("baking until {}", iso8601(time))));
    format!("{}.", parts.join(", "))
}

/// Names the lost clients of the cohort, or else counts the updated ones. A canary that has crashed
/// no longer listens, so a count of zero would suggest that no client received the change.
fn delivery(rollout: &RolloutView) -> Option<String> {
    let blocking = rollout.gates.iter().filter(|it| !it.has_passed());
    let lost: Vec<_> = blocking.flat_map(|it| &it.lost_addresses).map(String::as_str).collect();
    if !lost.is_empty() {
        return Some(format!("lost {}", lost.join(" and ")));
    }
    let clients = rollout.clients.filter(|it| it.updated > 0)?;
    Some(format!("{} of {} clients updated", clients.updated, clients.total))
}

/// Formats a timeline entry as one line.
pub(super) fn timeline_line(rollout: &RolloutView, entry: &TimelineEntry) -> String {
    let step = entry.step.filter(|_| matches!(entry.event.as_str(), "running" | "step"));
    let steps = &rollout.strategy.steps;
    let entered = step.and_then(|number| {
        let step = describe_step(steps.get(number.checked_sub(1)?)?);
        Some(format!("step {number}/{}, {step}", steps.len()))
    });
    let mut line = entered.unwrap_or_else(|| entry.event.replace('_', " "));
    if !entry.user.is_empty() {
        line.push_str(&format!(" ({})", entry.user));
    }
    // The rollout lists only the approvals that count. An author's name can be truncated.
    let is_counted =
        rollout.approvals.iter().any(|it| it.user == entry.user || it.time == entry.time);
    if entry.event == "approved" && !is_counted {
        line.push_str(", no longer counts");
    }
    if !entry.message.is_empty() {
        line.push_str(&format!(": {}", entry.message));
    }
    escape_control_chars(&format!("{}  {line}", iso8601(entry.time)))
}

/// Formats everything about a rollout except its diff.
pub(super) fn details(ctx: &CommandContext, rollout: &RolloutView) -> String {
    let strategy = match &rollout.strategy_name {
        Some(name) => format!("{name}: {}", steps(rollout)),
        None => steps(rollout),
    };
    let mut fields = vec![
        row(["Rollout", &rollout.id.to_string()]),
        row(["State", &status(rollout)]),
        row(["Author", or_dash(&rollout.author)]),
        row(["Reason", or_dash(&rollout.reason)]),
        row(["Strategy", &strategy]),
    ];
    if rollout.required_approvals > 0 || !rollout.approvals.is_empty() {
        let users: Vec<_> = rollout.approvals.iter().map(|it| it.user.as_str()).collect();
        let given = users.len();
        let required = rollout.required_approvals;
        fields.push(row(["Approvals", &format!("{given} of {required}  {}", users.join(", "))]));
    }
    if rollout.state == RolloutState::Pending {
        fields.push(row(["Expires", &iso8601(rollout.not_after)]));
    }
    if let Some(id) = rollout.rolled_back_before {
        fields.push(row([
            "Warning",
            &format!("Rollout {id} had the same content and was rolled back."),
        ]));
    }
    fields.extend(rollout.warnings.iter().map(|warning| row(["Warning", warning])));
    if let Some(clients) = rollout.unrecovered.as_ref().filter(|it| !it.is_empty()) {
        fields.push(row(["Not recovered", &clients.join(", ")]));
    }
    for gate in &rollout.gates {
        let result = format!("{} {}: {}", gate.kind, plain_text(&gate.status), gate.message);
        fields.push(row(["Gate", &result]));
    }
    let timeline = rollout.timeline.iter().map(|entry| timeline_line(rollout, entry) + "\n");
    let advice = redelivery::advice(ctx, rollout.redelivery);
    format!("{}{advice}\n{}", table(&fields), timeline.collect::<String>())
}
