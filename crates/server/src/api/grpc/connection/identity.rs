//! The client behind a connection, as the client list shows it.

use super::Connection;
use crate::domain::client_identity::ClientIdentity;
use crate::domain::clients::activity::ClientActivity;
use crate::domain::clients::local::ConnectedClient;

impl Connection {
    pub(in crate::api::grpc) fn identity(&self) -> ClientIdentity {
        let (reported, sdk) = self.setup().map_or(("", ""), |it| (&it.client_ip, &it.version));
        let (application, caller) = (self.application().unwrap_or_default(), self.caller());
        let mut identity = ClientIdentity::new(reported, application, caller.identity().0, sdk);
        if reported.is_empty() {
            identity.address = self.peer.ip().to_canonical().to_string();
        }
        identity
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
