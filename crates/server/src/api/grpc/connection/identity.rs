//! The client behind a connection, as the client list and the timeline show it.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use super::Connection;
use crate::domain::applications::client_identity::ClientIdentity;
use crate::domain::applications::clients::activity::ClientActivity;
use crate::domain::applications::clients::local::ConnectedClient;
use crate::domain::discovery::timeline::pairing::{
    ConfigConnection, MAX_DATA_IDS, Registrant, RegistrantTimes,
};
use crate::platform::clock;

impl Connection {
    /// Returns the address that the client sent, or else that of its socket.
    pub(in crate::api::grpc) fn reported_address(&self) -> Cow<'_, str> {
        let reported = self.setup().map(|it| it.client_ip.as_str()).filter(|it| !it.is_empty());
        reported.map_or_else(|| self.peer.ip().to_canonical().to_string().into(), Cow::Borrowed)
    }

    pub(in crate::api::grpc) fn identity(&self) -> ClientIdentity {
        let sdk = self.setup().map_or("", |it| &it.version);
        let (application, caller) = (self.application().unwrap_or_default(), self.caller());
        ClientIdentity::new(&self.reported_address(), application, caller.identity().0, sdk)
    }

    /// Describes the client at the moment when it deregisters or disconnects.
    pub(in crate::api::grpc) fn registrant(&self) -> Registrant {
        let (opened, active, ended) = (self.created_ms, self.active_ms(), clock::unix_ms());
        Registrant {
            client: self.identity(),
            times: Some(RegistrantTimes { opened, active, ended }),
        }
    }

    /// Describes the connection, unless it is only used for naming.
    pub(in crate::api::grpc) fn config_connection(&self) -> Option<ConfigConnection> {
        let labels = &self.setup()?.labels;
        let is_naming = labels.iter().any(|(name, value)| name == "module" && value == "naming")
            || self.with_services(|it| !it.is_empty())?;
        let watches = self.watches.lock();
        let keys = watches.iter().flat_map(HashMap::keys).take(MAX_DATA_IDS);
        let data_ids: BTreeSet<_> = keys.map(|key| key.data_id().to_owned()).collect();
        drop(watches);
        (!is_naming || !data_ids.is_empty()).then(|| ConfigConnection {
            id: self.id.clone(),
            client: self.identity(),
            opened_ms: self.created_ms,
            closed_ms: None,
            data_ids,
        })
    }

    /// Describes the connection, unless it is not set up or has closed.
    pub(in crate::api::grpc) fn connected_client(&self) -> Option<ConnectedClient> {
        let (subscribed, registered) = self.with_services(|it| {
            (it.subscribed.keys().cloned().collect(), it.published.iter().cloned().collect())
        })?;
        Some(ConnectedClient {
            identity: self.identity(),
            omits_name: self.application().is_none(),
            peer: self.peer,
            waiter: *self.waiter.get()?,
            opened_ms: self.created_ms,
            last_ms: self.active_ms(),
            subscribed,
            registered,
        })
    }

    /// Records the end of the connection. Call it before its listeners and services are removed.
    pub(in crate::api::grpc) fn record_disconnect(&self, activity: &ClientActivity) {
        if self.setup().is_none() {
            return;
        }
        let identity = self.identity();
        activity.record_disconnect(&identity, self.peer.ip());
        if self.watches() > 0 || self.with_services(|it| !it.is_empty()) == Some(true) {
            activity.record_departure(identity);
        }
    }
}
