//! Maintains a connection's registrations and subscriptions: pushes changes, and removes them when
//! a permission is revoked or the client disconnects.

use std::time::Duration;

use quorate_core::naming::{ChangeCause, ServiceKey};
use quorate_raft::ephemeral::grace::Disconnect;
use tokio::time::Instant;

use super::Server;
use super::connection::{CloseReason, Connection, RevokedResource};
use super::connection_services::ConnectionServices;
use super::disconnect::{ClosedConnection, RESET_TIMEOUT};
use crate::auth::{Allowed, Caller, Read};
use crate::domain::discovery::instances;
use crate::domain::discovery::subscribe::ServiceListener;

/// Delay before a new subscriber gets the instance list as a push, in addition to the response.
const FIRST_PUSH_DELAY: Duration = Duration::from_millis(200);

/// Pushes the instance list of each subscription that is [`FIRST_PUSH_DELAY`] old, although the
/// subscribe response already had the list. Some clients ignore that response when they resubscribe
/// after a reconnect. Others let the response overwrite a newer list from a push that arrived
/// before it.
pub(super) fn push_first_lists(connection: &Connection, now: Instant) {
    let due = connection.with_services(|services| {
        let is_due = |(since, _): &(Instant, ServiceKey)| now >= *since + FIRST_PUSH_DELAY;
        services.fresh.extract_if(.., |fresh| is_due(fresh)).collect::<Vec<_>>()
    });
    for (_, service) in due.into_iter().flatten() {
        connection.service_changed(&service);
    }
}

/// Removes the instances and subscriptions for which the caller has lost permission. An
/// unauthenticated client is forced to reconnect instead, and keeps its instances meanwhile.
pub(super) fn reauthorize(server: &Server, connection: &Connection, caller: &Caller) {
    connection.with_services(|services| {
        let is_revoked = services.published.iter().any(|service| !caller.can_register(service))
            || services.subscribed.keys().any(|service| !caller.can_list(service));
        if is_revoked && caller.is_unauthenticated() {
            connection.force_reconnect();
            return;
        }
        let ConnectionServices { published, subscribed, fresh, .. } = services;
        published.retain(|service| {
            let is_allowed = caller.is_still_registrable(service);
            if !is_allowed {
                connection.record_revoked(RevokedResource::Instances(service.clone()));
                let service = Allowed::unchecked(service.clone());
                let cause = Some(ChangeCause::PermissionRevoked);
                instances::deregister(&server.app.node, &service, &connection.client, None, cause);
            }
            is_allowed
        });
        subscribed.retain(|service, _| {
            let is_allowed = caller.is_still_allowed::<Read>(service);
            if !is_allowed {
                connection.record_revoked(RevokedResource::Subscription(service.clone()));
                server.app.naming.subscriptions.unsubscribe(service, &connection.id);
            }
            is_allowed
        });
        fresh.retain(|(_, service)| subscribed.contains_key(service));
    });
}

/// Removes the instances and subscriptions of a closed connection.
pub(super) fn clean_up(server: &Server, connection: &Connection) {
    let Some(services) = connection.end_services() else { return };
    let node = &server.app.node;
    let client = &connection.client;
    let reason = connection.close_reason();
    let closed = ClosedConnection {
        sdk: connection.setup().map_or("", |setup| &setup.version),
        age: connection.opened_at.elapsed(),
        is_sent_away: connection.moving_since().is_some()
            || services.redirected_at.is_some_and(|at| at.elapsed() < RESET_TIMEOUT),
        // An idle naming client may have logged in with a new credential without sending it yet.
        must_authenticate: matches!(
            reason,
            Some(CloseReason::Reauthentication | CloseReason::CredentialExpired)
        ),
    };
    let how = closed.classify(node, |max_age| {
        !services.published.is_empty() && server.has_successor(connection, max_age)
    });
    let cause = match reason {
        None | Some(CloseReason::Moved { .. }) => ChangeCause::ConnectionClosed,
        Some(CloseReason::Reauthentication) if how == Disconnect::Moved => {
            ChangeCause::ConnectionClosed
        }
        Some(_) => ChangeCause::PermissionRevoked,
    };
    // If this node is shutting down, leave the instances registered. The other nodes remove them.
    for service in services.published.iter().filter(|_| !server.app.naming.is_stopping()) {
        node.end_registration(service, client, how, cause, connection.last_request());
    }
    for service in services.subscribed.keys() {
        server.app.naming.subscriptions.unsubscribe(service, &connection.id);
    }
}

impl ServiceListener for Connection {
    fn service_changed(&self, service: &ServiceKey) {
        let woken = self.outbox.lock().service_changed(service);
        if let Some(waker) = woken {
            waker.wake();
        }
    }
}
