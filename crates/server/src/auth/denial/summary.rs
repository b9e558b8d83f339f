//! Summary of the requests that were or would be denied, which operators review before they enforce
//! access control.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::clients::DeniedClients;
use crate::audit::{Actor, AuditEvent, AuditFilter, AuditLog, FileChain, Outcome, reader};
use crate::auth::permissions::Action;
use crate::platform::clock;
use crate::platform::recent_map::RecentMap;

/// Maximum number of denial summaries in memory.
const MAX_SUMMARIES: usize = 10_000;
/// Maximum stored length of a client's attribute. All records of a client use this limit, so that
/// they can be matched.
pub(crate) const MAX_CLIENT_CHARS: usize = 128;
/// Maximum stored length of a resource, in characters.
const MAX_RESOURCE_CHARS: usize = 1024;
/// Time for which a denial is considered recent, in milliseconds.
pub(crate) const RECENT_MS: u64 = 24 * 60 * 60 * 1000;
/// The reason shown for denials that are known only from the audit log.
const FROM_AUDIT_LOG: &str = "recorded in the audit log before this node started";

/// Denials with the same caller, resource and action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DenialSummary {
    /// Empty for an unauthenticated caller.
    pub user: String,
    pub address: String,
    /// Name that the client reports.
    pub client: String,
    /// The denied resource. A key is written as in a permission, such as `dev:G:config/app`.
    pub resource: String,
    pub action: String,
    pub reason: String,
    pub count: u64,
    /// Last denial, in Unix milliseconds.
    pub last_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct DenialKey {
    user: Box<str>,
    address: IpAddr,
    /// The client's self-reported name.
    client: Box<str>,
    resource: Box<str>,
    action: char,
}

#[derive(Debug, Clone, Copy)]
struct DenialCount {
    reason: &'static str,
    count: u64,
    last_ms: u64,
}

/// A request that was denied, or that would be denied if access control were enforced.
#[derive(Clone, Copy)]
pub(in crate::auth) struct DeniedRequest<'a> {
    pub(in crate::auth) user: &'a str,
    pub(in crate::auth) address: IpAddr,
    pub(in crate::auth) client: &'a str,
    pub(in crate::auth) resource: &'a str,
    pub(in crate::auth) action: Action,
    pub(in crate::auth) reason: &'static str,
    pub(in crate::auth) is_enforced: bool,
    pub(in crate::auth) is_dry_run: bool,
}

/// The recorder of this node's denials, which it counts in memory and writes to the audit log.
#[derive(Debug, Default)]
pub(crate) struct Denials {
    /// Denials since the node started.
    rows: Mutex<RecentMap<DenialKey, DenialCount, MAX_SUMMARIES>>,
    pub(in crate::auth) clients: DeniedClients,
    /// Start time of the node, in Unix milliseconds.
    started_ms: u64,
    audit: Arc<AuditLog>,
}

pub(in crate::auth) fn truncate_client(client: &str) -> Box<str> {
    client.chars().take(MAX_CLIENT_CHARS).collect()
}

impl Denials {
    pub(in crate::auth) fn new(audit: Arc<AuditLog>) -> Self {
        Self { audit, started_ms: clock::unix_ms(), ..Self::default() }
    }

    pub(in crate::auth) fn record(&self, request: DeniedRequest<'_>) {
        let DeniedRequest {
            user,
            address,
            client,
            resource,
            action,
            reason,
            is_enforced,
            is_dry_run,
        } = request;
        self.audit.record(AuditEvent {
            actor: Actor {
                user: user.to_owned(),
                address: address.to_canonical().to_string(),
                client: client.to_owned(),
                ..Actor::default()
            },
            action: action.as_str().to_owned(),
            resource: resource.to_owned(),
            details: if is_dry_run { "dryRun=true".to_owned() } else { String::new() },
            outcome: if is_enforced { Outcome::Refused } else { Outcome::Observed },
            ..AuditEvent::default()
        });
        let key = DenialKey {
            user: user.into(),
            address: address.to_canonical(),
            client: truncate_client(client),
            resource: resource.chars().take(MAX_RESOURCE_CHARS).collect(),
            action: action.letter(),
        };
        self.rows.lock().update(key, |row| {
            let count = row.map_or(0, |row| row.count) + 1;
            DenialCount { reason, count, last_ms: clock::unix_ms() }
        });
    }

    /// Reads from the audit log the last day's denials that precede this node's start.
    fn read_audit_log(&self) -> io::Result<HashMap<DenialKey, DenialCount>> {
        let since_ms = clock::unix_ms().saturating_sub(RECENT_MS);
        let mut rows = HashMap::new();
        if since_ms >= self.started_ms {
            return Ok(rows);
        }
        let filter = AuditFilter { since_ms, is_refused: true, ..AuditFilter::default() };
        let (found, _) =
            reader::newest(&self.audit.directory(FileChain::Events), &filter, MAX_SUMMARIES)?;
        for record in found.into_iter().filter(|record| record.time_ms < self.started_ms) {
            let AuditEvent { actor, action, resource, .. } = record.event;
            // Skip failed logins, which the audit log also contains.
            let action = Action::ALL.into_iter().find(|it| it.as_str() == action);
            let (Some(action), Ok(address)) = (action, actor.address.parse()) else { continue };
            let key = DenialKey {
                user: actor.user.into(),
                address,
                client: truncate_client(&actor.client),
                resource: resource.into(),
                action: action.letter(),
            };
            let row = rows.entry(key).or_insert(DenialCount {
                reason: FROM_AUDIT_LOG,
                count: 0,
                last_ms: 0,
            });
            row.count += record.count;
            row.last_ms = record.time_ms;
        }
        Ok(rows)
    }

    /// Returns all recent denials. Blocking.
    ///
    /// # Errors
    /// The audit log cannot be read.
    pub(crate) fn list(&self) -> io::Result<Vec<DenialSummary>> {
        let mut rows = self.read_audit_log()?;
        for (key, row) in self.rows.lock().iter() {
            let existing = rows.entry(key.clone()).or_insert(DenialCount { count: 0, ..*row });
            *existing = DenialCount { count: existing.count + row.count, ..*row };
        }
        let row = |(key, row): (&DenialKey, &DenialCount)| DenialSummary {
            user: key.user.to_string(),
            address: key.address.to_string(),
            client: key.client.to_string(),
            resource: key.resource.to_string(),
            action: key.action.to_string(),
            reason: row.reason.to_owned(),
            count: row.count,
            last_ms: row.last_ms,
        };
        Ok(rows.iter().map(row).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denied_read<'a>(user: &'a str, client: &'a str, resource: &'a str) -> DeniedRequest<'a> {
        let address = IpAddr::from([127, 0, 0, 1]);
        let action = Action::Read;
        DeniedRequest {
            user,
            address,
            client,
            resource,
            action,
            reason: "no",
            is_enforced: true,
            is_dry_run: false,
        }
    }

    #[test]
    fn identical_denials_are_aggregated() {
        let denials = Denials::default();
        for (user, resource) in [("a", "dev:G"), ("a", "dev:G"), ("a", "dev:H"), ("", "dev:G")] {
            denials.record(denied_read(user, "client", resource));
        }
        denials.record(denied_read("a", "curl", "dev:G"));
        let mut counts: Vec<_> = denials.list().unwrap().iter().map(|row| row.count).collect();
        counts.sort_unstable();
        assert_eq!(counts, [1, 1, 1, 2]);
        for number in 0..2 * MAX_SUMMARIES {
            denials.record(denied_read("", "", &number.to_string()));
        }
        denials.record(denied_read("latest", "", ""));
        let rows = denials.list().unwrap();
        assert!(rows.len() <= MAX_SUMMARIES && rows.iter().any(|row| row.user == "latest"));
    }
}
