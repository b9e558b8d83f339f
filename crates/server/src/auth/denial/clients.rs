//! The keys that each client was denied.

use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::auth::permissions::{Action, ResourceKind, ResourcePath};
use crate::auth::session::Session;
use crate::platform::clock;
use crate::platform::recent_map::RecentMap;

/// Maximum number of pairs of a client and a denied key on one node.
const MAX_DENIALS: usize = 20_000;
/// Maximum size of a body that is parsed only to describe a denied request.
pub(crate) const MAX_DENIED_BODY_BYTES: usize = 16 * 1024;

/// A [`ResourcePath`] that owns its parts.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct RequestedKey {
    kind: ResourceKind,
    parts: [String; 3],
}

impl RequestedKey {
    /// Length of the longest valid name, in characters.
    const MAX_CHARS: usize = 512;

    /// Creates a key from an unvalidated namespace, group and name, with the defaults of Nacos.
    /// Returns `None` if the name is missing or a part is too long. So does a wildcard, which would
    /// widen the permission that operators are advised to grant.
    pub(crate) fn new(kind: ResourceKind, parts: [Option<&str>; 3]) -> Option<Self> {
        let [namespace, group, name] = parts.map(|part| part.filter(|it| !it.trim().is_empty()));
        let grouped = name?.split_once("@@").filter(|_| kind == ResourceKind::Naming);
        let (group, name) = grouped.unwrap_or((group.unwrap_or("DEFAULT_GROUP"), name?));
        let parts = [namespace.unwrap_or("public"), group, name];
        let fits = parts.iter().all(|part| part.chars().count() <= Self::MAX_CHARS);
        let is_literal = |part: &&str| !part.contains('*');
        let is_exact = if kind == ResourceKind::Lock {
            is_literal(&name)
        } else {
            parts.iter().all(is_literal)
        };
        (fits && is_exact).then(|| Self { kind, parts: parts.map(str::to_owned) })
    }

    pub(crate) fn path(&self) -> ResourcePath<'_> {
        let [namespace, group, name] = &self.parts;
        ResourcePath { namespace, group, kind: self.kind, name }
    }
}

/// A client's denied request for a key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct ClientDenial {
    pub(crate) user: Box<str>,
    pub(crate) address: IpAddr,
    /// The source port of a gRPC connection.
    pub(crate) port: Option<u16>,
    pub(crate) sdk: Box<str>,
    pub(crate) application: Box<str>,
    pub(crate) key: RequestedKey,
    pub(crate) action: Action,
}

/// The session and the Unix time in milliseconds of the last occurrence of a denial.
pub(in crate::auth) type LastDenial = (Arc<Session>, u64);

/// The recent enforced denials of keys on this node.
#[derive(Debug, Default)]
pub(in crate::auth) struct DeniedClients(Mutex<RecentMap<ClientDenial, LastDenial, MAX_DENIALS>>);

impl DeniedClients {
    pub(in crate::auth) fn record(&self, denial: ClientDenial, session: &Arc<Session>) {
        self.0.lock().update(denial, |_| (Arc::clone(session), clock::unix_ms()));
    }

    pub(in crate::auth) fn list(&self) -> Vec<(ClientDenial, LastDenial)> {
        self.0.lock().iter().map(|(denial, last)| (denial.clone(), last.clone())).collect()
    }
}
