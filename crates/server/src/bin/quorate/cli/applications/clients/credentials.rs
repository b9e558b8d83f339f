//! Describes a client's old passwords and expiring API tokens.

use quorate::codec::date::iso8601_seconds;
use quorate::domain::reports::clients::ClientRow;

/// Iterates over one phrase per credential, the earliest expiry first.
pub(super) fn describe(client: &ClientRow) -> impl Iterator<Item = String> {
    client.expiring_credentials.iter().map(|credential| {
        let name = match &credential.token_id {
            Some(id) => format!("API token {id}"),
            None => "old password".to_owned(),
        };
        let urgency = if credential.expires_soon { " soon," } else { "" };
        format!("{name} expires{urgency} at {}", iso8601_seconds(credential.expires_ms))
    })
}
