//! Maintains a connection's registrations and subscriptions: pushes changes, and removes them when
//! a permission is revoked or the client disconnects.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::naming::{ChangeCause, ClientId, Instance, ServiceKey};
use quorate_raft::node::Staleness;
use tokio::time::Instant;

use super::Server;
use super::connection::{CloseReason, Connection, RevokedResource};
use super::connection_services::ConnectionServices;
use crate::auth::{Allowed, Caller, Read};
use crate::domain::discovery::instances;
use crate::domain::discovery::subscribe::ServiceListener;

/// Time for which a client's instances stay registered after the server has forced it to reconnect
/// and authenticate.
const RECONNECT_GRACE: Duration = Duration::from_secs(15);
/// Time for which the instances of a client that moves to another node stay registered. The Python
/// SDK registers again only every 30 s, and misses one turn if it is reconnecting at that moment.
const MOVE_GRACE: Duration = Duration::from_secs(65);
/// Time for every node to learn where a client has registered, after an isolation ends or while the
/// sync switches to a relay.
const RESYNC_GRACE: Duration = Duration::from_secs(5);
/// The Go and Java SDKs reconnect twice if both their stream and their health check fail. They close
/// the first new connection within this time, which allows for one connect timeout.
const SECOND_RECONNECT_AGE: Duration = Duration::from_secs(4);
/// Time for such an SDK's next registration to reach all nodes. The Go SDK registers as soon as it
/// connects. The Java SDK does so from a task that runs every 3 s.
const SECOND_RECONNECT_GRACE: [(&str, Duration); 2] =
    [("Nacos-Go-Client", Duration::from_secs(1)), ("Nacos-Java-Client", Duration::from_secs(4))];
/// Delay before a new subscriber gets the instance list as a push, in addition to the response.
const FIRST_PUSH_DELAY: Duration = Duration::from_millis(200);

/// The disconnected clients whose instances stay registered for a grace period, by service. Each
/// has a deadline to register again. A client gets a grace period if it disconnected while this
/// process was paused, or if the server forced it to reconnect or move.
#[derive(Debug, Default)]
pub(super) struct DisconnectedClients(HashMap<ServiceKey, Vec<DisconnectedClient>>);

#[derive(Debug)]
struct DisconnectedClient {
    client: ClientId,
    until: Instant,
    /// The cause of the removal, unless the client registers again.
    cause: ChangeCause,
}

/// Deregisters the old instances of clients that have registered again or whose deadline has passed.
pub(super) fn deregister_expired(server: &Server, now: Instant) {
    let node = &server.app.node;
    // Clients without another node may still be searching when the isolation ends. The others have
    // registered elsewhere by their deadline, or are dead.
    let extension =
        if server.failover.lock().has_searching_client() { MOVE_GRACE } else { RESYNC_GRACE };
    let is_isolated = node.staleness() == Some(Staleness::Isolated);
    let after_pause = now + node.disconnect_grace();
    server.disconnected.lock().0.retain(|service, clients| {
        let succeeded = node.naming().superseded_clients(service);
        let mut replaced = None;
        clients.retain_mut(|DisconnectedClient { client, until, cause }| {
            if !succeeded.contains(client) {
                *until = (*until).max(after_pause);
            }
            let is_over = now >= *until;
            if is_over {
                let service = Allowed::unchecked(service.clone());
                let cause = (!succeeded.contains(client)).then_some(*cause);
                instances::deregister(node, &service, client, None, cause);
            } else if succeeded.contains(client) {
                // A third node could otherwise receive the removal before the new registration.
                // If that registration has ended too, the old one must not keep the instance listed.
                let replaced = replaced.get_or_insert_with(|| {
                    with_live_successor(&node.naming().publishers(service), &succeeded)
                });
                let grace = if replaced.contains(client) { RESYNC_GRACE } else { Duration::ZERO };
                *until = (*until).min(now + grace);
            } else if is_isolated {
                // The client may have registered with the majority, which this node cannot see.
                *until = (*until).max(now + extension);
            }
            !is_over
        });
        !clients.is_empty()
    });
}

/// Returns the superseded clients that share an instance address with a current registration.
fn with_live_successor(
    publishers: &[(ClientId, Arc<[Instance]>)],
    superseded: &HashSet<ClientId>,
) -> HashSet<ClientId> {
    let current = publishers.iter().filter(|(client, _)| !superseded.contains(client));
    let addresses: BTreeSet<_> =
        current.flat_map(|(_, it)| it.iter()).map(Instance::instance_address).collect();
    let is_current = |instance: &Instance| addresses.contains(&instance.instance_address());
    publishers
        .iter()
        .filter(|(client, instances)| {
            superseded.contains(client) && instances.iter().any(is_current)
        })
        .map(|(client, _)| client.clone())
        .collect()
}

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
        let ConnectionServices { published, subscribed, fresh, endpoints: _ } = services;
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
    let (node, client) = (&server.app.node, &connection.client);
    let reason = connection.close_reason();
    // A client also leaves by itself if this node rejects its requests.
    let is_moving = connection.moving_since().is_some()
        || !node.may_serve()
        || !services.published.is_empty() && server.is_replaced(connection);
    let grace = match reason {
        _ if is_moving => MOVE_GRACE,
        // An idle naming client may have logged in with a new credential without sending it yet.
        Some(CloseReason::Reauthentication | CloseReason::CredentialExpired) => RECONNECT_GRACE,
        _ => second_reconnect_grace(connection).max(node.disconnect_grace()),
    };
    let cause = match reason {
        None | Some(CloseReason::Moved { .. }) => ChangeCause::ConnectionClosed,
        Some(CloseReason::Reauthentication) if is_moving => ChangeCause::ConnectionClosed,
        Some(_) => ChangeCause::PermissionRevoked,
    };
    // If this node is shutting down, leave the instances registered. The other nodes remove them.
    for service in services.published.iter().filter(|_| !server.app.naming.is_stopping()) {
        if grace.is_zero() {
            let service = Allowed::unchecked(service.clone());
            instances::deregister(node, &service, client, None, Some(cause));
        } else {
            let (client, until) = (client.clone(), Instant::now() + grace);
            let waiting = DisconnectedClient { client, until, cause };
            server.disconnected.lock().0.entry(service.clone()).or_default().push(waiting);
        }
    }
    for service in services.subscribed.keys() {
        server.app.naming.subscriptions.unsubscribe(service, &connection.id);
    }
}

/// Returns how long to keep the instances of a closed connection in case its SDK is reconnecting
/// for the second time in a row.
fn second_reconnect_grace(connection: &Connection) -> Duration {
    let is_brief = connection.opened_at.elapsed() < SECOND_RECONNECT_AGE;
    let sdk = SECOND_RECONNECT_GRACE.into_iter().find(|&(name, _)| connection.is_client(&[name]));
    sdk.filter(|_| is_brief).map_or(Duration::ZERO, |(_, grace)| grace)
}

impl ServiceListener for Connection {
    fn service_changed(&self, service: &ServiceKey) {
        let woken = self.outbox.lock().service_changed(service);
        if let Some(waker) = woken {
            waker.wake();
        }
    }
}
