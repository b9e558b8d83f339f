//! Groups the findings of all clients by their cause, for the list of problems.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

use super::credentials::ExpiringCredential;
use super::grouping::ClientGroup;
use crate::domain::clients::finding::ClientFinding;
use crate::domain::clients::item::ItemStatus;
use crate::domain::clients::model::report::ChannelKind;
use crate::domain::clients::sdk;

const MAX_EXAMPLES: usize = 3;

/// The problems of all clients, the most widespread first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClientFindings {
    pub(crate) causes: Vec<ClientCause>,
    /// The earliest expiry first.
    pub(crate) credentials: Vec<CredentialClients>,
    pub(crate) silent_nodes: usize,
    pub(crate) is_cut: bool,
    pub(crate) is_overloaded: bool,
    pub(crate) refresh_after_ms: Option<u64>,
}

/// A credential that expires soon, and the connected clients that use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct CredentialClients {
    pub(crate) credential: ExpiringCredential,
    pub(crate) clients: usize,
    pub(crate) examples: Vec<ClientExample>,
}

/// A problem, and the clients that have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct ClientCause {
    pub(crate) finding: ClientFinding,
    pub(crate) clients: usize,
    pub(crate) examples: Vec<ClientExample>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ClientExample {
    pub(crate) id: String,
    pub(crate) application: String,
    pub(crate) address: String,
}

/// Returns whether a finding belongs in the list of problems. A service that is down does not,
/// because it is not a problem of its callers.
pub(super) fn is_own_problem(group: &ClientGroup, finding: &ClientFinding) -> bool {
    !matches!(finding, ClientFinding::Down { .. }) && !is_stray_denial(group, finding)
}

fn example(group: &ClientGroup) -> ClientExample {
    ClientExample {
        id: group.id.clone(),
        application: group.name.clone(),
        address: group.identity.address.clone(),
    }
}

pub(super) fn group_by_credential(groups: &[ClientGroup]) -> Vec<CredentialClients> {
    let mut affected = BTreeMap::<&ExpiringCredential, Vec<&ClientGroup>>::new();
    for group in groups {
        for credential in group.credentials.iter().filter(|it| it.expires_soon) {
            affected.entry(credential).or_default().push(group);
        }
    }
    let all = affected.into_iter().map(|(credential, groups)| CredentialClients {
        credential: credential.clone(),
        clients: groups.len(),
        examples: groups.into_iter().take(MAX_EXAMPLES).map(example).collect(),
    });
    all.collect()
}

/// Returns the problems, the most widespread first. The findings that follow from one invalid
/// credential are one problem.
pub(super) fn group_by_cause(groups: &[ClientGroup]) -> Vec<ClientCause> {
    let failures = CredentialFailures::new(groups);
    let mut affected = BTreeMap::<&ClientFinding, Vec<&ClientGroup>>::new();
    for group in groups {
        let own = group.findings().into_iter().filter(|it| is_own_problem(group, it));
        let mut causes = BTreeSet::new();
        let mut first_denial = None;
        for finding in own {
            let cause = if let ClientFinding::LoginFailed { user, .. } = finding {
                failures.of_user(user).unwrap_or(finding)
            } else if matches!(finding, ClientFinding::Denied { user, rejection: None, .. } if user.is_empty())
            {
                // Each resource would repeat that the client needs a credential.
                *first_denial.get_or_insert_with(|| failures.of_client(group).unwrap_or(finding))
            } else {
                finding
            };
            causes.insert(cause);
        }
        causes.into_iter().for_each(|cause| affected.entry(cause).or_default().push(group));
    }
    let causes = affected.into_iter().map(|(finding, mut groups)| {
        if matches!(finding, ClientFinding::LoginFailed { .. }) {
            remove_retries(&mut groups);
        }
        ClientCause {
            finding: finding.clone(),
            clients: groups.len(),
            examples: groups.into_iter().take(MAX_EXAMPLES).map(example).collect(),
        }
    });
    let mut causes: Vec<_> = causes.collect();
    causes.sort_by_key(|cause| Reverse(cause.clients));
    causes
}

/// The credentials that were revoked or rejected. An SDK with such a credential repeats its login,
/// and reconnects without a user. The client list has a row for each of these attempts.
#[derive(Default)]
struct CredentialFailures<'a> {
    /// The finding of each user. A revocation explains a failed login.
    findings: HashMap<&'a str, &'a ClientFinding>,
    /// The user of each reported application name, by address and SDK language.
    users: HashMap<[&'a str; 2], BTreeMap<&'a str, &'a str>>,
}

impl<'a> CredentialFailures<'a> {
    fn new(groups: &'a [ClientGroup]) -> Self {
        let mut all = Self::default();
        for group in groups {
            for finding in group.findings() {
                let ClientFinding::LoginFailed { user, .. } = finding else { continue };
                let known = all.findings.entry(user).or_insert(finding);
                *known = finding.max(*known);
                for origin in origins(group) {
                    all.users.entry(origin).or_default().insert(&group.identity.application, user);
                }
            }
        }
        all
    }

    fn of_user(&self, user: &str) -> Option<&'a ClientFinding> {
        self.findings.get(user).copied()
    }

    /// Returns the failure that left a client without a user. A login has no application name, so it
    /// counts only if no revoked client at that address has another name.
    fn of_client(&self, group: &'a ClientGroup) -> Option<&'a ClientFinding> {
        let name = &*group.identity.application;
        let user = origins(group).find_map(|origin| {
            let users = self.users.get(&origin)?;
            let [_, language] = origin;
            if language.is_empty() {
                // Without an SDK, only a name links two requests.
                return users.get(name).filter(|_| !name.is_empty());
            }
            let (last_name, last_user) = users.last_key_value()?;
            users.get(name).or((name.is_empty() || last_name.is_empty()).then_some(last_user))
        });
        self.of_user(user?)
    }
}

/// Iterates over the addresses of a client, each with its SDK's language, which can be empty.
fn origins(group: &ClientGroup) -> impl Iterator<Item = [&str; 2]> {
    let language = sdk::language(&group.identity.sdk);
    let addresses = group.channels.iter().flat_map(|it| it.addresses());
    let addresses = addresses.chain([&*group.identity.address]);
    addresses.map(move |address| [address, language])
}

/// Removes the rows that are only further attempts of another client in the list. It keeps the
/// revoked clients, then the anonymous connections from elsewhere, and then the remaining logins.
fn remove_retries(groups: &mut Vec<&ClientGroup>) {
    let is_login =
        |group: &ClientGroup| group.channels.iter().all(|it| it.kind == ChannelKind::Login);
    let rank = |group: &ClientGroup| (is_login(group), group.identity.user.is_empty());
    groups.sort_by_cached_key(|it| rank(it));
    let mut first_ranks = HashMap::new();
    groups.retain(|group| {
        let own = rank(group);
        let firsts = origins(group).map(|origin| *first_ranks.entry(origin).or_insert(own));
        firsts.min().is_none_or(|first| first == own)
    });
}

/// Returns whether a finding comes from an anonymous request of curl or wget that was denied. Such a
/// finding can also be a wrong namespace.
fn is_stray_denial(group: &ClientGroup, finding: &ClientFinding) -> bool {
    let mut denied = group.items.iter().filter(|it| it.status == ItemStatus::Denied);
    group.identity.user.is_empty()
        && sdk::is_curl_or_wget(&group.identity.sdk)
        && denied.any(|it| it.finding.as_deref() == Some(finding))
}
