//! Describes the limits of the YAML library, whose own messages print its internal types.

use serde_saphyr::Error;
use serde_saphyr::budget::{Budget, BudgetBreach};

/// Returns the limit that an error reports, or `None` for any other error.
#[expect(clippy::wildcard_enum_match_arm, reason = "the library's enums are not exhaustive")]
pub(crate) fn exceeded_limit(error: &Error, budget: &Budget) -> Option<String> {
    let nesting = || format!("nesting exceeds the limit of {} levels", budget.max_depth);
    let (limit, unit) = match error.without_snippet() {
        Error::AliasError { error, .. } => return exceeded_limit(error, budget),
        // The scanner reads ahead, so it can reach its own, higher limit first.
        Error::ExternalMessage { msg, .. } if msg.starts_with("recursion limit") => {
            return Some(nesting());
        }
        Error::Budget { breach, .. } => match breach {
            BudgetBreach::Depth { .. } => return Some(nesting()),
            BudgetBreach::Documents { .. } => (budget.max_documents, "documents"),
            BudgetBreach::Nodes { .. } => (budget.max_nodes, "values"),
            BudgetBreach::Events { .. } => (budget.max_events, "tokens"),
            BudgetBreach::Aliases { .. } => (budget.max_aliases, "aliases"),
            BudgetBreach::Anchors { .. } => (budget.max_anchors, "anchors"),
            BudgetBreach::MergeKeys { .. } => (budget.max_merge_keys, "merge keys"),
            BudgetBreach::ScalarBytes { .. } => {
                (budget.max_total_scalar_bytes, "bytes of text, with aliases expanded")
            }
            BudgetBreach::RecordedAnchorEvents { .. } => {
                (budget.max_recorded_anchor_events, "tokens in anchors")
            }
            BudgetBreach::RecordedAnchorBytes { .. } => {
                (budget.max_recorded_anchor_bytes, "bytes in anchors")
            }
            BudgetBreach::AliasAnchorRatio { .. } => {
                (budget.alias_anchor_ratio_multiplier, "aliases per anchor")
            }
            _ => return Some("the content is too complex to parse".to_owned()),
        },
        Error::AliasReplayLimitExceeded { max_total_replayed_events, .. } => {
            (*max_total_replayed_events, "tokens that aliases add")
        }
        Error::AliasExpansionLimitExceeded { max_expansions_per_anchor, .. } => {
            (*max_expansions_per_anchor, "aliases per anchor")
        }
        Error::AliasReplayStackDepthExceeded { max_depth, .. } => {
            (*max_depth, "levels of nested aliases")
        }
        _ => return None,
    };
    Some(format!("the content exceeds the limit of {limit} {unit}"))
}
