//! The advice that follows a rollback.

use quorate::domain::config::redelivery::RedeliveryOffer;

/// Returns the lines that offer a redelivery, or "".
pub(in crate::cli) fn advice(offer: Option<RedeliveryOffer>) -> String {
    let Some(RedeliveryOffer { revision, needs_emergency }) = offer else { return String::new() };
    let flag = if needs_emergency { " --emergency REASON" } else { "" };
    format!(
        "A client whose refresh failed can ignore the restored content. To send it again with a \
         newline appended, run:\n  quorate config rollback --redeliver {revision}{flag}\n"
    )
}
