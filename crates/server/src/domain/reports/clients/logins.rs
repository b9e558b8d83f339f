//! Finds the SDKs that did not get past their login on any node.

use std::collections::{HashMap, HashSet};

use crate::domain::clients::client_identity::ClientIdentity;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::model::activity::REQUEST_INTERVAL_MS;
use crate::domain::clients::model::report::{
    ChannelKind, ClientChannel, Contact, ContactKind, ContactTimes, NodeClients, RECENT_REQUEST_MS,
};
use crate::domain::clients::sdk;
use crate::platform::clock;

/// Time that an SDK has to connect after its login.
const CONNECT_GRACE_MS: u64 = 10_000;

/// Adds a channel for each login with a problem. A missing connection proves nothing unless the reports
/// have all connections from the login's address.
pub(super) fn add_failed(reports: &mut [NodeClients], has_connections: impl Fn(&str) -> bool) {
    let evidence = LoginEvidence::new(reports, clock::unix_ms());
    let failed = |report: &NodeClients| -> Vec<_> {
        let channels = report.contacts.iter().filter_map(|(contact, times)| {
            let finding = evidence.check(contact, *times, report.grpc_port).filter(|_| {
                contact.kind == ContactKind::FailedLogin || has_connections(&contact.client.address)
            })?;
            let channel =
                ClientChannel::new(ChannelKind::Login, contact.client.clone(), times.last_ms);
            Some(ClientChannel {
                finding: Some(Box::new(finding)),
                item_list: report.item_lists.len(),
                ..channel
            })
        });
        channels.collect()
    };
    let failed: Vec<_> = reports.iter().map(failed).collect();
    reports.iter_mut().zip(failed).for_each(|(report, failed)| report.channels.extend(failed));
}

/// The time of the last contact of each kind, by address, user and SDK language.
#[derive(Default)]
pub(super) struct LoginEvidence<'a> {
    last_ms: HashMap<(ContactKind, [&'a str; 3]), u64>,
    /// The addresses and SDK languages that have had a connection with a user.
    identified: HashSet<[&'a str; 2]>,
    now_ms: u64,
    /// The latest start of a node, which has lost its earlier connections.
    started_ms: u64,
}

impl<'a> LoginEvidence<'a> {
    pub(super) fn new(reports: &'a [NodeClients], now_ms: u64) -> Self {
        let mut evidence = Self { now_ms, ..Self::default() };
        for report in reports {
            evidence.started_ms = evidence.started_ms.max(report.started_ms);
            for (Contact { kind, client }, times) in &report.contacts {
                evidence.add(*kind, &client.address, client, times.last_ms);
            }
            let is_denied = |it: &ClientChannel| {
                report
                    .item_lists
                    .get(it.item_list)
                    .into_iter()
                    .flatten()
                    .any(|it| it.denial.is_some())
            };
            for channel in report.channels.iter().filter(|it| it.kind == ChannelKind::Connection) {
                // A connection without a user can belong to any login until it is denied.
                if !channel.identity.user.is_empty() || !is_denied(channel) {
                    for address in channel.addresses() {
                        evidence.add(ContactKind::Connection, address, &channel.identity, u64::MAX);
                    }
                }
            }
        }
        evidence
    }

    fn add(&mut self, kind: ContactKind, address: &'a str, client: &'a ClientIdentity, at: u64) {
        let key = (kind, [address, &client.user, sdk::language(&client.sdk)]);
        if kind == ContactKind::Connection && !client.user.is_empty() {
            self.identified.insert([address, sdk::language(&client.sdk)]);
        }
        let last_ms = self.last_ms.entry(key).or_default();
        *last_ms = at.max(*last_ms);
    }

    /// Returns the problem of a login at the node with the given gRPC port.
    pub(super) fn check(
        &self,
        login: &Contact,
        times: ContactTimes,
        port: u16,
    ) -> Option<ClientFinding> {
        let ClientIdentity { address, user, sdk: agent, .. } = &login.client;
        let language = sdk::language(agent);
        let last = |kind, user: &str, language: &str| {
            self.last_ms.get(&(kind, [address, user, language])).copied().unwrap_or(0)
        };
        match login.kind {
            ContactKind::FailedLogin => {
                let is_recent = times.last_ms + RECENT_REQUEST_MS >= self.now_ms;
                (is_recent && last(ContactKind::Login, user, language) < times.last_ms)
                    .then(|| ClientFinding::LoginFailed { user: user.clone(), cause: None })
            }
            ContactKind::Login => {
                let connected = |user| {
                    last(ContactKind::Connection, user, language).max(last(
                        ContactKind::Connection,
                        user,
                        "",
                    ))
                };
                let mut connected_ms = connected(user.as_str());
                // An idle connection has no user. Next to one with a user, it is that client's.
                if !self.identified.contains(&[address, language]) {
                    connected_ms = connected_ms.max(connected(""));
                }
                let uses_http = !sdk::may_use_grpc(agent)
                    || last(ContactKind::HttpRequest, user, language) > 0
                    || last(ContactKind::HttpRequest, user, "") + REQUEST_INTERVAL_MS
                        >= times.last_ms;
                // A client that crashes and restarts logs in again before its grace period ends.
                let since_ms = if connected_ms.max(self.started_ms) < times.first_ms {
                    times.first_ms
                } else {
                    times.last_ms
                };
                let is_late = connected_ms.max(self.started_ms) < since_ms
                    && since_ms + CONNECT_GRACE_MS <= self.now_ms;
                (is_late && !uses_http).then_some(ClientFinding::NeverConnected { port })
            }
            ContactKind::HttpRequest | ContactKind::Connection => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contact(kind: ContactKind, user: &str, agent: &str, second: u64) -> (Contact, ContactTimes) {
        let client = ClientIdentity::new("127.0.0.1", "", user, agent);
        (Contact { kind, client }, ContactTimes { first_ms: second * 1000, last_ms: second * 1000 })
    }

    #[test]
    fn idle_connection_of_other_user_does_not_explain_login() {
        let (login, times) = contact(ContactKind::Login, "shop", "Python/3.11 aiohttp/3.14", 100);
        for (users, is_reported) in [(&[""][..], false), (&["", "pay"], true)] {
            let connect = |user: &&str| {
                contact(ContactKind::Connection, user, "Nacos-Python-Client:v3.2.0", 101)
            };
            let reports = [NodeClients {
                contacts: users.iter().map(connect).collect(),
                ..NodeClients::default()
            }];
            let finding = LoginEvidence::new(&reports, 120_000).check(&login, times, 9848);
            assert_eq!(finding.is_some(), is_reported, "{users:?}");
        }
    }

    #[test]
    fn login_before_node_start_is_not_reported() {
        let (login, times) = contact(ContactKind::Login, "shop", "Java/17", 100);
        for (started_ms, is_reported) in [(99_000, true), (101_000, false)] {
            let reports = [NodeClients { started_ms, ..NodeClients::default() }];
            assert_eq!(
                LoginEvidence::new(&reports, 120_000).check(&login, times, 9848).is_some(),
                is_reported
            );
        }
    }

    #[test]
    fn login_is_reported_unless_same_client_got_further() {
        use ContactKind::{Connection, HttpRequest, Login};
        let (login, times) = contact(Login, "shop", "Java/17", 100);
        for (other, now_ms, is_reported) in [
            (contact(Connection, "shop", "Nacos-Java-Client:v2.5.1", 101), 120_000, false),
            (contact(Connection, "shop", "Nacos-Java-Client:v2.5.1", 99), 120_000, true),
            (contact(Connection, "shop", "Nacos-Java-Client:v2.5.1", 99), 105_000, false),
            (contact(Connection, "pay", "Nacos-Java-Client:v2.5.1", 101), 120_000, true),
            (contact(Connection, "shop", "Nacos-Go-Client:v2.3.0", 101), 120_000, true),
            (contact(HttpRequest, "shop", "Nacos-Java-Client:v1.4.8", 1), 120_000, false),
            (contact(HttpRequest, "shop", "curl/8", 1), 120_000, true),
        ] {
            let reports = [NodeClients { contacts: vec![other], ..NodeClients::default() }];
            let finding = LoginEvidence::new(&reports, now_ms).check(&login, times, 9848);
            assert_eq!(finding.is_some(), is_reported, "{reports:?} at {now_ms}");
        }
    }
}
