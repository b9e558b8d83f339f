//! Naming requests over gRPC. Each handler parses the fields, calls a domain operation, and renders
//! the response. A connection's registrations and subscriptions end when it closes.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::naming::instance::weight;
use quorate_core::naming::listing::Filter;
use quorate_core::naming::{ClientId, Instance, InstanceId, Metadata, Place, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::Server;
use super::connection::{Connection, Lost};
use super::stream::short;
use super::unary::{Answered, Asker};
use super::wire::{Object, Refusal};
use crate::access::{Allowed, Caller, Read, Write};
use crate::naming::info::InfoForm;
use crate::naming::subscribe::{Listener, Subscriber};
use crate::operations::naming::instances::LastOverlays;
use crate::operations::naming::{NamingError, instances, services};
use crate::parameters::naming as check;
use crate::text::fields::{Fields, Unreadable};

/// Maximum number of services that one connection may register with, or subscribe to.
const MOST: usize = 100_000;
/// Maximum number of instances in a batch registration.
const MOST_INSTANCES: usize = 10_000;
/// Grace period for a client to register again after it was forced to reconnect and authenticate.
const SENT_BACK_FOR: Duration = Duration::from_secs(15);
/// Delay before a new subscriber gets the instance list as a push, in addition to the response.
const FIRST_PUSH: Duration = Duration::from_millis(200);

/// Clients that disconnected while this process was paused or that were forced to reconnect, by
/// service, each with its deadline to register again.
#[derive(Debug, Default)]
pub(super) struct Absent(HashMap<ServiceKey, Vec<(ClientId, Instant)>>);

impl Absent {
    /// Deregisters the old instances of clients that have registered again or whose deadline has
    /// passed.
    pub(super) fn look(&mut self, node: &Node, now: Instant) {
        self.0.retain(|service, clients| {
            let succeeded = node.naming().succeeded(service);
            clients.retain(|(client, until)| {
                let is_over = now >= *until || succeeded.contains(client);
                if is_over {
                    let service = Allowed::by_server(service.clone());
                    instances::deregister(node, &service, client, None);
                }
                !is_over
            });
            !clients.is_empty()
        });
    }
}

/// The registrations and subscriptions of a connection.
#[derive(Debug, Default)]
pub(super) struct Services {
    published: HashSet<ServiceKey>,
    /// The subscribed services, each with its cluster filter.
    subscribed: HashMap<ServiceKey, Filter>,
    /// Recent subscriptions that still need their first push, and when they were made.
    fresh: Vec<(Instant, ServiceKey)>,
}

impl Services {
    /// Returns the filter of the subscription to a service, if there is one.
    pub(super) fn wanted(&self, service: &ServiceKey) -> Option<&Filter> {
        self.subscribed.get(service)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.published.is_empty() && self.subscribed.is_empty()
    }
}

type Reading = Result<Answered, Unreadable>;

/// The namespace, group and service name that all naming requests have.
struct SentService<'a> {
    namespace: Cow<'a, str>,
    group: Cow<'a, str>,
    service: Cow<'a, str>,
}

impl<'a> SentService<'a> {
    fn read(fields: &'a Fields) -> Result<Self, Unreadable> {
        let filled = |name, default| {
            let text = fields.borrowed(name)?.filter(|text| !text.trim().is_empty());
            Ok(text.unwrap_or(Cow::Borrowed(default)))
        };
        Ok(Self {
            namespace: filled("namespace", "public")?,
            group: filled("groupName", "DEFAULT_GROUP")?,
            service: fields.borrowed("serviceName")?.unwrap_or_default(),
        })
    }

    /// Runs the parameter check and returns the service key.
    fn key(&self) -> Result<ServiceKey, Refusal> {
        let Self { namespace, group, service } = self;
        check::names(namespace, group, service).map_err(invalid)?;
        ServiceKey::new(namespace, group, service)
            .map_err(|_| thrown("Param 'serviceName' is illegal, serviceName is blank"))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn invalid(why: String) -> Refusal {
    Refusal::new(400, format!("Param check invalid:{why}"))
}

/// Returns the error for a case in which Nacos throws an exception. It is sent as a generic
/// `ErrorResponse`.
fn thrown(message: impl Into<String>) -> Refusal {
    Refusal { result: 400, error: 400, message: message.into() }
}

impl From<NamingError> for Refusal {
    fn from(unfit: NamingError) -> Self {
        match unfit {
            NamingError::Refused { text, .. } => thrown(text),
            NamingError::Failed(failure) => {
                Self::new(500, failure.text().unwrap_or_else(|| failure.to_string()))
            }
        }
    }
}

fn answered(outcome: Result<(), Refusal>, more: impl FnOnce(Object) -> Object) -> Answered {
    let object = Object::response(&outcome);
    Answered { more: if outcome.is_ok() { more(object) } else { object }, outcome }
}

/// Parses an instance and runs the parameter check on it.
fn instance(server: &Server, fields: &Fields) -> Result<Result<Instance, Refusal>, Unreadable> {
    let (ip, port) = (fields.borrowed("ip")?.unwrap_or_default(), fields.borrowed("port")?);
    let cluster = fields.borrowed("clusterName")?.filter(|name| !name.trim().is_empty());
    let weight = fields.borrowed("weight")?.map_or(Some(1.0), |text| weight(&text));
    let (healthy, enabled) = (fields.flag("healthy", true)?, fields.flag("enabled", true)?);
    let id = match fields.borrowed("instanceId")?.filter(|id| !id.trim().is_empty()) {
        Some(id) => InstanceId::Given(id.into()),
        None if cluster.is_none() => InstanceId::NoCluster,
        None => InstanceId::Simple,
    };
    let pairs: Vec<_> = fields.object("metadata")?.unwrap_or_default().texts().collect();
    let metadata: Metadata =
        pairs.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let checked = || {
        check::place(&ip, cluster.as_deref().unwrap_or_default())?;
        let most = server.app.limits.metadata.unwrap_or(check::METADATA_OVER_GRPC);
        check::metadata(&metadata, most)?;
        if let InstanceId::Given(id) = &id {
            check::instance_id(id)?;
        }
        check::port(port.as_deref().unwrap_or("0"))
    };
    let port = match checked() {
        Ok(port) => port,
        Err(why) => return Ok(Err(invalid(why))),
    };
    let Some(weight) = weight else { return Err(Unreadable::Malformed) };
    let (ip, cluster) = (ip.into(), cluster.and_then(|name| Instance::kept_cluster(&name)));
    Ok(Ok(Instance { ip, port, cluster, weight, enabled, healthy, metadata, id }))
}

/// Parses the `instance` field of a request.
fn given(server: &Server, fields: &Fields) -> Result<Result<Instance, Refusal>, Unreadable> {
    match fields.object("instance")? {
        Some(given) => instance(server, &given),
        None => Ok(Err(thrown("Instance can not be null."))),
    }
}

const REGISTER: &str = "registerInstance";
const DEREGISTER: &str = "deregisterInstance";
const REGISTER_MANY: &str = "batchRegisterInstance";

/// `InstanceRequest`
pub(super) async fn one(asker: Asker<'_>, fields: &Fields) -> Reading {
    let Asker { server, connection, caller } = asker;
    let (named, kind) = (SentService::read(fields)?, fields.borrowed("type")?.unwrap_or_default());
    let given = given(server, fields)?;
    let done = async {
        let (key, instance) = (caller.may(named.key()?)?, given?);
        match &*kind {
            REGISTER => {
                instances::check(&instance)?;
                publish(server, connection, &key, Box::new([instance])).await
            }
            DEREGISTER => take_back(server, connection, &key, &instance.place()).await,
            other => Err(thrown(format!("Unsupported request type {other}"))),
        }
    };
    Ok(answered(done.await, |object| object.text("type", &kind)))
}

/// Deregisters an instance. If the connection did not register it, tries a persistent instance,
/// because clients treat instances as ephemeral by default.
async fn take_back(
    server: &Server,
    connection: &Connection,
    key: &Allowed<Write, ServiceKey>,
    place: &Place,
) -> Result<(), Refusal> {
    let (node, deadline) = (&server.app.node, server.app.deadline());
    let last = LastOverlays::of(node, key, std::slice::from_ref(place));
    let was_published = connection.with_services(|services| {
        instances::deregister(node, key, &connection.client, Some(place));
        services.published.remove(&**key)
    });
    match was_published {
        Some(true) => last.forget(node, key, deadline).await,
        Some(false) => instances::take_back_persistent(node, key, place, deadline).await?,
        None => {}
    }
    Ok(())
}

/// Replaces the connection's instances of a service, deregistering those that are not listed. Holds
/// the connection's `services` lock, so that a concurrent close leaves nothing behind.
async fn publish(
    server: &Server,
    connection: &Arc<Connection>,
    key: &Allowed<Write, ServiceKey>,
    published: Box<[Instance]>,
) -> Result<(), Refusal> {
    let (node, deadline) = (&server.app.node, server.app.deadline());
    let left_out = LastOverlays::left_out(node, key, &connection.client, &published);
    let done = connection.with_services(|services| {
        if services.published.len() >= MOST {
            let message = format!("too many services on this connection: the limit is {MOST}");
            return Err(Refusal::new(503, message));
        }
        if instances::register(node, key, &connection.client, published)? {
            services.published.insert(ServiceKey::clone(key));
        }
        Ok(())
    });
    done.unwrap_or_else(|| Err(Refusal::new(301, "Connection is unregistered.")))?;
    left_out.forget(node, key, deadline).await;
    Ok(())
}

/// `BatchInstanceRequest`
pub(super) async fn many(asker: Asker<'_>, fields: &Fields) -> Reading {
    let Asker { server, connection, caller } = asker;
    let (named, kind) = (SentService::read(fields)?, fields.borrowed("type")?.unwrap_or_default());
    let given = fields.objects("instances")?;
    let given = given.iter().map(|given| instance(server, given));
    let given: Vec<_> = given.collect::<Result<_, _>>()?;
    let done = async {
        let key = caller.may(named.key()?)?;
        if kind != REGISTER_MANY {
            return Err(thrown(format!("Unsupported request type {kind}")));
        }
        if given.len() > MOST_INSTANCES {
            return Err(thrown(format!(
                "too many instances in one request: the limit is {MOST_INSTANCES}"
            )));
        }
        let instances: Vec<Instance> = given.into_iter().collect::<Result<_, _>>()?;
        publish(server, connection, &key, instances.into()).await
    };
    Ok(answered(done.await, |object| object.text("type", &kind)))
}

/// `PersistentInstanceRequest`
pub(super) async fn persistent(asker: Asker<'_>, fields: &Fields) -> Reading {
    let Asker { server, caller, .. } = asker;
    let (named, kind) = (SentService::read(fields)?, fields.borrowed("type")?.unwrap_or_default());
    let given = given(server, fields)?;
    let (node, deadline) = (&server.app.node, server.app.deadline());
    let done = async {
        let (key, instance) = (caller.may(named.key()?)?, given?);
        match &*kind {
            REGISTER => {
                instances::register_persistent(node, &key, &instance, deadline).await?;
            }
            DEREGISTER => {
                instances::deregister_persistent(node, &key, &instance.place(), deadline).await?;
            }
            other => return Err(thrown(format!("Unsupported request type {other}"))),
        }
        Ok(())
    };
    Ok(answered(done.await, |object| object.text("type", &kind)))
}

/// Handles `SubscribeServiceRequest`. The response has the instance list, and later changes are
/// pushed.
pub(super) async fn subscribe(asker: Asker<'_>, fields: &Fields) -> Reading {
    let Asker { server, connection, caller } = asker;
    // The C# SDK sends batch registrations with this request type.
    if fields.borrowed("type")?.as_deref() == Some(REGISTER_MANY) {
        return many(asker, fields).await;
    }
    let named = SentService::read(fields)?;
    let subscribes = fields.flag("subscribe", false)?;
    let clusters = fields.text("clusters")?.unwrap_or_default();
    let filter = Filter { clusters: clusters.as_str().into(), healthy_only: false };
    let naming = &server.app.naming;
    naming.settled(server.app.deadline()).await;
    let done = || {
        check::clusters(&clusters).map_err(invalid)?;
        let key = caller.may(named.key()?)?;
        let entered = connection.with_services(|services| {
            if !subscribes {
                services.subscribed.remove(&*key);
                services.fresh.retain(|(_, fresh)| *fresh != *key);
                naming.subscriptions.leave(&key, &connection.id);
                return true;
            }
            if services.subscribed.len() >= MOST && !services.subscribed.contains_key(&*key) {
                return false;
            }
            let listener = Arc::<Connection>::clone(connection);
            let subscriber = subscriber(connection, &clusters);
            let has_room = naming.subscriptions.enter(&key, subscriber, listener);
            let service = ServiceKey::clone(&key);
            let before =
                if has_room { services.subscribed.insert(service, filter.clone()) } else { None };
            if has_room && before.is_none() {
                services.fresh.push((Instant::now(), ServiceKey::clone(&key)));
            }
            has_room
        });
        match entered {
            None => Err(Refusal::new(301, "Connection is unregistered.")),
            Some(false) => {
                Err(Refusal::new(503, "too many subscriptions on this connection or node"))
            }
            // Read the list after subscribing, so that no change is missed.
            Some(true) => Ok(naming.info(&key, InfoForm::Grpc, &filter)),
        }
    };
    Ok(match done() {
        Ok(info) => {
            answered(Ok(()), |it| it.text("message", "success").shared("serviceInfo", &info))
        }
        Err(refusal) => answered(Err(refusal), |object| object),
    })
}

fn subscriber(connection: &Connection, clusters: &str) -> Subscriber {
    let setup = connection.setup();
    let (ip, agent) =
        setup.map(|it| (it.client_ip.clone(), it.version.clone())).unwrap_or_default();
    Subscriber {
        client: connection.id.clone(),
        ip,
        port: 0,
        agent,
        app: short(setup.and_then(|setup| setup.app()).unwrap_or("unknown").to_owned()),
        clusters: clusters.to_owned(),
    }
}

/// `ServiceQueryRequest`
pub(super) async fn query(asker: Asker<'_>, fields: &Fields) -> Reading {
    let Asker { server, caller, .. } = asker;
    let named = SentService::read(fields)?;
    let clusters = fields.text("cluster")?.unwrap_or_default();
    let healthy_only = fields.flag("healthyOnly", false)?;
    server.app.naming.settled(server.app.deadline()).await;
    let found = check::clusters(&clusters).map_err(invalid).and_then(|()| named.key());
    let found = found.and_then(|key| Ok(caller.may(key)?));
    Ok(match found {
        Ok(key) => {
            let filter = Filter { clusters: clusters.into(), healthy_only };
            let info = server.app.naming.info(&key, InfoForm::Grpc, &filter);
            answered(Ok(()), |object| object.shared("serviceInfo", &info))
        }
        Err(refusal) => answered(Err(refusal), |object| object),
    })
}

/// `ServiceListRequest`
pub(super) async fn list(asker: Asker<'_>, fields: &Fields) -> Reading {
    let Asker { server, caller, .. } = asker;
    let SentService { namespace, group, .. } = SentService::read(fields)?;
    let number = |name| {
        let text = fields.text(name)?.unwrap_or_default();
        Ok(text.parse::<usize>().unwrap_or_default())
    };
    let (page, size) = (number("pageNo")?, number("pageSize")?);
    server.app.naming.settled(server.app.deadline()).await;
    if let Err(why) = check::names(&namespace, &group, "") {
        return Ok(answered(Err(invalid(why)), |object| object));
    }
    let (caller, namespace, group) = (caller.clone(), namespace.into_owned(), group.into_owned());
    let listed = server.app.walk(&server.app.service_lists, move |app, is_waited| {
        let names = services::names(&app.node, &caller, (&namespace, &group), is_waited);
        let first = page.saturating_sub(1).saturating_mul(size);
        let shown: Vec<_> = names.iter().skip(first).take(size).collect();
        (names.len(), serde_json::to_vec(&shown).unwrap_or_default())
    });
    let listed = listed.await.map_err(|why| Refusal::new(503, why.to_string()));
    Ok(match listed {
        Ok((count, shown)) => answered(Ok(()), |object| {
            object.number("count", count as u64).raw("serviceNames", &shown)
        }),
        Err(refusal) => answered(Err(refusal), |object| object),
    })
}

/// Pushes the instance lists of recent subscriptions. Clients that resubscribe after a reconnect
/// ignore the response, and others treat a response that a push overtook as the newer list.
pub(super) fn push_first_lists(connection: &Connection, now: Instant) {
    let due = connection.with_services(|services| {
        let is_due = |(since, _): &(Instant, ServiceKey)| now >= *since + FIRST_PUSH;
        services.fresh.extract_if(.., |fresh| is_due(fresh)).collect::<Vec<_>>()
    });
    for (_, service) in due.into_iter().flatten() {
        connection.service_changed(&service);
    }
}

/// Removes the instances and subscriptions for which the caller has lost permission. An
/// unauthenticated client is forced to reconnect instead, and keeps its instances meanwhile.
pub(super) fn judge(server: &Server, connection: &Connection, caller: &Caller) {
    connection.with_services(|services| {
        let is_lost = services.published.iter().any(|service| !caller.may_write(service))
            || services.subscribed.keys().any(|service| !caller.sees(service));
        if is_lost && caller.is_unknown() {
            connection.send_back();
            return;
        }
        let Services { published, subscribed, fresh } = services;
        published.retain(|service| {
            let may = caller.keeps::<Write>(service);
            if !may {
                connection.note_lost(Lost::Instances(service.clone()));
                let service = Allowed::by_server(service.clone());
                instances::deregister(&server.app.node, &service, &connection.client, None);
            }
            may
        });
        subscribed.retain(|service, _| {
            let may = caller.keeps::<Read>(service);
            if !may {
                connection.note_lost(Lost::Subscription(service.clone()));
                server.app.naming.subscriptions.leave(service, &connection.id);
            }
            may
        });
        fresh.retain(|(_, service)| subscribed.contains_key(service));
    });
}

/// Removes the instances and subscriptions of a closed connection.
pub(super) fn leave(server: &Server, connection: &Connection) {
    let Some(services) = connection.end_services() else { return };
    let (node, client) = (&server.app.node, &connection.client);
    let grace = if connection.is_sent_back() { SENT_BACK_FOR } else { node.grace() };
    // During shutdown, the other nodes clean up these instances.
    for service in services.published.iter().filter(|_| !server.app.naming.is_stopping()) {
        if grace.is_zero() {
            let service = Allowed::by_server(service.clone());
            instances::deregister(node, &service, client, None);
        } else {
            let until = (client.clone(), Instant::now() + grace);
            server.absent.lock().0.entry(service.clone()).or_default().push(until);
        }
    }
    for service in services.subscribed.keys() {
        server.app.naming.subscriptions.leave(service, &connection.id);
    }
}

impl Listener for Connection {
    fn service_changed(&self, service: &ServiceKey) {
        let woken = self.outbox.lock().service_changed(service);
        if let Some(waker) = woken {
            waker.wake();
        }
    }
}
