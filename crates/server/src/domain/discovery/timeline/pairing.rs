//! Finds the config connections of the process whose instance failed. SDKs send no process ID, and
//! often no application name. Unlike the client list, this can rely on how the process ended: a
//! crash closes all of its connections at once.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::domain::applications::client_identity::ClientIdentity;

/// Maximum number of data IDs in a [`ConfigConnection`].
pub(crate) const MAX_DATA_IDS: usize = 32;
/// Time within which two connections count as opened or closed together.
const TOGETHER_MS: u64 = 500;
/// Time by which a shutdown or a timeout can close one connection of a process before another.
const SHUTDOWN_MS: u64 = 30_000;
/// Silence after which a connection ended by a timeout. SDKs send a health check every 5 s.
const SILENCE_MS: u64 = 15_000;

/// A gRPC connection that can read configs.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ConfigConnection {
    pub(crate) id: String,
    pub(crate) client: ClientIdentity,
    pub(crate) opened_ms: u64,
    pub(crate) closed_ms: Option<u64>,
    /// The data IDs of its listeners.
    pub(crate) data_ids: BTreeSet<String>,
}

impl ConfigConnection {
    pub(super) fn may_listen_to(&self, data_id: &str) -> bool {
        self.data_ids.len() >= MAX_DATA_IDS || self.data_ids.contains(data_id)
    }
}

/// The client that registered an instance.
#[derive(Debug, Clone, Default)]
pub(crate) struct Registrant {
    pub(crate) client: ClientIdentity,
    /// `None` for an HTTP client.
    pub(crate) times: Option<RegistrantTimes>,
}

/// The times of a naming connection, in Unix milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RegistrantTimes {
    pub(crate) opened: u64,
    pub(crate) active: u64,
    /// The time at which it closed or deregistered.
    pub(crate) ended: u64,
}

/// The signs that a config connection belongs to a registrant, strongest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct PairingEvidence {
    has_same_name: bool,
    is_closed_together: bool,
    /// The number of weaker signs, which a neighbor can have by chance.
    hints: usize,
    /// Whether the connection is the registrant's if no other one is as likely.
    is_convincing: bool,
}

/// Returns whether two attributes are equal, or one is unknown.
pub(super) fn agree(one: &str, other: &str) -> bool {
    one == other || one.is_empty() || other.is_empty()
}

impl Registrant {
    /// Returns `None` for the connection of another process.
    fn evidence(
        &self,
        other: &ConfigConnection,
        service: &str,
        is_closed: bool,
    ) -> Option<PairingEvidence> {
        let (own, times, name) = (&self.client, self.times?, &other.client.application);
        let is_alike = own.application == *name;
        let has_same_name = is_alike && !name.is_empty();
        // An idle connection has no user.
        let is_possible = agree(&own.application, name)
            && agree(&own.sdk, &other.client.sdk)
            && agree(&own.user, &other.client.user)
            && (own.user == other.client.user || !other.data_ids.is_empty())
            && other.opened_ms <= times.ended
            && (has_same_name || other.closed_ms.is_none_or(|ms| ms + SHUTDOWN_MS >= times.ended));
        let is_closed_together =
            other.closed_ms.is_some_and(|ms| ms.abs_diff(times.ended) <= TOGETHER_MS);
        let is_opened_together = other.opened_ms.abs_diff(times.opened) <= TOGETHER_MS;
        let mut endings = other.data_ids.iter().filter_map(|it| it.strip_prefix(service));
        let has_data_id = endings.any(|it| it.is_empty() || it.starts_with('.'));
        let hints = [name == service, has_data_id, is_opened_together];
        let hints = hints.into_iter().filter(|it| *it).count();
        let is_crash = is_closed && times.active + SILENCE_MS > times.ended;
        let is_apart = is_crash && !is_closed_together && !has_same_name;
        // An application can also close only its naming client.
        let is_neighbor = is_apart && name != service && !(is_alike && hints > 0);
        let is_convincing = !is_apart && (is_alike || is_closed_together || hints > 0);
        (is_possible && !is_neighbor).then_some(PairingEvidence {
            has_same_name,
            is_closed_together,
            hints,
            is_convincing,
        })
    }

    /// Selects the registrant's own among the connections at its address. `is_closed` tells whether
    /// the instance of `service` was removed because its connection closed.
    pub(super) fn pair<'a>(
        &self,
        connections: &'a [ConfigConnection],
        service: &str,
        is_closed: bool,
    ) -> ConnectionPairing<'a> {
        let rated =
            connections.iter().filter_map(|it| Some((it, self.evidence(it, service, is_closed)?)));
        let rated: Vec<_> = rated.collect();
        let best = rated.iter().map(|(_, evidence)| *evidence).max().unwrap_or_default();
        let likeliest: Vec<_> = rated.iter().filter(|it| it.1 == best).map(|it| it.0).collect();
        // A process can have several config connections.
        let possible = rated.into_iter().filter(|(it, evidence)| {
            let may_be_sibling = evidence.is_closed_together || !it.client.application.is_empty();
            *evidence == best
                || may_be_sibling && likeliest.iter().any(|own| own.client == it.client)
        });
        let possible = possible.map(|(it, _)| it).collect();
        ConnectionPairing { likeliest, possible, is_convincing: best.is_convincing }
    }
}

/// The config connections that may belong to a registrant.
pub(super) struct ConnectionPairing<'a> {
    likeliest: Vec<&'a ConfigConnection>,
    possible: Vec<&'a ConfigConnection>,
    is_convincing: bool,
}

/// The process that received a config change, as seen from a failed instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ChangeRecipient {
    Own,
    Ambiguous,
    Neighbor,
}

impl ConnectionPairing<'_> {
    /// Returns the recipient of a change that the matching connections received.
    pub(super) fn recipient(
        &self,
        has_received: impl Fn(&ConfigConnection) -> bool,
    ) -> ChangeRecipient {
        let Some(found) = self.possible.iter().find(|it| has_received(it)) else {
            return ChangeRecipient::Neighbor;
        };
        let is_named = !found.client.application.is_empty();
        let is_unanimous = self
            .likeliest
            .iter()
            .all(|it| has_received(it) || is_named && it.client == found.client);
        if self.is_convincing && is_unanimous {
            ChangeRecipient::Own
        } else {
            ChangeRecipient::Ambiguous
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ChangeRecipient::{Ambiguous, Neighbor, Own};
    use super::*;

    const START: u64 = 10_000;
    const END: u64 = 100_000;

    /// Returns the recipient of each connection's changes, for an unnamed registrant of `pay`.
    fn recipients(is_closed: bool, all: &[(&str, u64, Option<u64>)]) -> Vec<ChangeRecipient> {
        let all = all.iter().map(|&(name, opened_ms, closed_ms)| {
            let client = ClientIdentity::new("", name, "", "");
            ConfigConnection { client, opened_ms, closed_ms, ..ConfigConnection::default() }
        });
        let all: Vec<_> = all.collect();
        let times = Some(RegistrantTimes { opened: START, active: END, ended: END });
        let pairing = Registrant { times, ..Registrant::default() }.pair(&all, "pay", is_closed);
        all.iter().map(|one| pairing.recipient(|it| std::ptr::eq(it, one))).collect()
    }

    #[test]
    fn crash_selects_connections_that_closed_with_it() {
        let end = Some(END);
        assert_eq!(recipients(true, &[("", START, None), ("", 0, end)]), [Neighbor, Own]);
        assert_eq!(recipients(true, &[("a", START, None)]), [Neighbor]);
        assert_eq!(recipients(true, &[("a", START, end), ("a", 0, end)]), [Own, Own]);
        assert_eq!(recipients(true, &[("a", 0, end), ("b", 0, end)]), [Ambiguous, Ambiguous]);
    }

    #[test]
    fn deregistration_relies_on_names_and_start_times() {
        assert_eq!(recipients(false, &[("", 0, None)]), [Own]);
        assert_eq!(recipients(false, &[("a", 0, None)]), [Ambiguous]);
        assert_eq!(recipients(false, &[("a", 0, None), ("pay", 0, None)]), [Neighbor, Own]);
        assert_eq!(recipients(false, &[("a", 0, None), ("b", START, None)]), [Neighbor, Own]);
    }
}
