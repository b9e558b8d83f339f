//! Naming requests over gRPC. Each handler parses the fields, calls a domain operation, and renders
//! the response.

use std::borrow::Cow;
use std::sync::Arc;

use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::instance::weight;
use quorate_core::naming::{
    ChangeCause, Instance, InstanceAddress, InstanceId, Metadata, ServiceKey,
};
use tokio::time::Instant;

use super::Server;
use super::connection::Connection;
use super::connection_services::ConnectionServices;
use super::handler_context::{HandlerOutput, RequestContext};
use super::overload::OVER_THRESHOLD;
use super::payload::{GrpcError, JsonObject, truncate};
use super::{instance_reads, read_source};
use crate::api::params::{ParamError, naming as check};
use crate::auth::{Allowed, Write};
use crate::codec::lenient_json::{JsonError, JsonFields};
use crate::domain::discovery::instances::{self, RegistrationKind, StaleOverrides};
use crate::domain::discovery::service_info::ListFormat;
use crate::domain::discovery::subscribe::Subscriber;
use crate::domain::discovery::{connection_instances, draining, services};
use crate::domain::operation::naming_error::{NamingError, NamingRejection};

/// Maximum number of instances in a batch registration.
const MAX_BATCH_INSTANCES: usize = 10_000;

type HandlerResult = Result<HandlerOutput, JsonError>;

/// The namespace, group and service name that all naming requests have.
struct SentService<'a> {
    namespace: Cow<'a, str>,
    group: Cow<'a, str>,
    service: Cow<'a, str>,
}

impl<'a> SentService<'a> {
    fn read(fields: &'a JsonFields) -> Result<Self, JsonError> {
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

    /// Validates the namespace, group and service name, and returns the service key.
    fn key(&self) -> Result<ServiceKey, GrpcError> {
        let Self { namespace, group, service } = self;
        check::names(namespace, group, service).map_err(invalid)?;
        ServiceKey::new(namespace, group, service)
            .map_err(|_| exception("Param 'serviceName' is illegal, serviceName is blank"))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn invalid(reason: ParamError) -> GrpcError {
    GrpcError::new(400, format!("Param check invalid:{reason}"))
}

/// Returns the error for a case in which Nacos throws an exception. It is sent as a generic
/// `ErrorResponse`.
fn exception(message: impl Into<String>) -> GrpcError {
    GrpcError { result: 400, error: 400, message: message.into() }
}

impl From<NamingError> for GrpcError {
    fn from(error: NamingError) -> Self {
        match error {
            // Nacos's code for an exceeded threshold.
            NamingError::Rejected { kind: NamingRejection::CapacityFull, text, .. } => {
                Self::new(OVER_THRESHOLD, text)
            }
            NamingError::Rejected { text, .. } => exception(text),
            NamingError::Failed(failure) => {
                Self::new(500, failure.client_message().unwrap_or_else(|| failure.to_string()))
            }
        }
    }
}

fn output(
    outcome: Result<(), GrpcError>,
    more: impl FnOnce(JsonObject) -> JsonObject,
) -> HandlerOutput {
    let object = JsonObject::response(&outcome);
    HandlerOutput { body: if outcome.is_ok() { more(object) } else { object }, outcome }
}

/// The fields of an instance, before validation. Malformed JSON is reported first, but an invalid
/// value only after the caller has been authorized.
struct SentInstance<'a> {
    ip: Cow<'a, str>,
    port: Option<Cow<'a, str>>,
    cluster: Option<Cow<'a, str>>,
    weight: f64,
    healthy: bool,
    enabled: bool,
    id: InstanceId,
    metadata: Metadata,
}

impl<'a> SentInstance<'a> {
    fn read(fields: &'a JsonFields) -> Result<Self, JsonError> {
        let ip = fields.borrowed("ip")?.unwrap_or_default();
        let port = fields.borrowed("port")?;
        let cluster = fields.borrowed("clusterName")?.filter(|name| !name.trim().is_empty());
        let weight = fields.borrowed("weight")?.map_or(Some(1.0), |text| weight(&text));
        let healthy = fields.flag("healthy", true)?;
        let enabled = fields.flag("enabled", true)?;
        let id = match fields.borrowed("instanceId")?.filter(|id| !id.trim().is_empty()) {
            Some(id) => InstanceId::Given(id.into()),
            None if cluster.is_none() => InstanceId::NoCluster,
            None => InstanceId::Simple,
        };
        let pairs: Vec<_> = fields.object("metadata")?.unwrap_or_default().texts().collect();
        let metadata = pairs.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let weight = weight.ok_or(JsonError::Malformed)?;
        Ok(Self { ip, port, cluster, weight, healthy, enabled, id, metadata })
    }

    fn validate(self, server: &Server) -> Result<Instance, ParamError> {
        let Self { ip, port, cluster, weight, healthy, enabled, id, metadata } = self;
        check::address(&ip, cluster.as_deref().unwrap_or_default())?;
        let max = server.app.limits.metadata.unwrap_or(check::METADATA_OVER_GRPC);
        check::metadata(&metadata, max)?;
        if let InstanceId::Given(id) = &id {
            check::instance_id(id)?;
        }
        let port = check::port(port.as_deref().unwrap_or("0"))?;
        let cluster = cluster.and_then(|name| Instance::normalize_cluster(&name));
        Ok(Instance { ip: ip.into(), port, cluster, weight, enabled, healthy, metadata, id })
    }
}

/// Validates the `instance` field of a request, which must be present.
fn required_instance(
    server: &Server,
    sent: Option<SentInstance<'_>>,
) -> Result<Instance, GrpcError> {
    sent.ok_or_else(|| exception("Instance can not be null."))?.validate(server).map_err(invalid)
}

const REGISTER: &str = "registerInstance";
const DEREGISTER: &str = "deregisterInstance";
const REGISTER_MANY: &str = "batchRegisterInstance";

/// Handles `InstanceRequest`: registers or deregisters one instance.
pub(super) async fn handle_instance(
    context: RequestContext<'_>,
    fields: &JsonFields,
) -> HandlerResult {
    let RequestContext { server, connection, caller } = context;
    let sent_service = SentService::read(fields)?;
    let kind = fields.borrowed("type")?.unwrap_or_default();
    let object = fields.object("instance")?;
    let sent = object.as_ref().map(SentInstance::read).transpose()?;
    let result = async {
        let key = caller.authorize(sent_service.key()?)?;
        let instance = required_instance(server, sent)?;
        match &*kind {
            REGISTER => {
                instances::check(&instance)?;
                publish(server, connection, &key, Box::new([instance]), RegistrationKind::Single)
                    .await
            }
            DEREGISTER => deregister(server, connection, &key, &instance.instance_address()).await,
            other => Err(exception(format!("Unsupported request type {other}"))),
        }
    };
    Ok(output(result.await, |object| object.text("type", &kind)))
}

/// Deregisters an instance. If the connection has registered no instance of the service, this
/// deregisters the previous connection's or a persistent instance at the address. Clients treat
/// instances as ephemeral by default, so they send this request for persistent instances too.
async fn deregister(
    server: &Server,
    connection: &Connection,
    key: &Allowed<Write, ServiceKey>,
    address: &InstanceAddress,
) -> Result<(), GrpcError> {
    let node = &server.app.node;
    let deadline = server.app.deadline();
    let cause = ChangeCause::Deregistered;
    let withdrawn = connection.with_services(|services| {
        let overrides = withdraw(server, connection, services, key, address);
        if overrides.is_none() {
            let Connection { client, connected_at, .. } = connection;
            connection_instances::deregister_previous(node, key, client, address, *connected_at);
        }
        overrides
    });
    match withdrawn {
        Some(Some(overrides)) => overrides.remove(node, key, deadline).await,
        Some(None) => {
            instances::deregister_persistent_fallback(node, key, address, cause, deadline).await?
        }
        None => {}
    }
    Ok(())
}

/// Deregisters the instances of the connection's batch that are at `address`, or its single instance
/// at any address, as Nacos does. Returns the overrides that may now be stale, or `None` if the
/// connection does not publish the service.
pub(super) fn withdraw(
    server: &Server,
    connection: &Connection,
    services: &mut ConnectionServices,
    key: &Allowed<Write, ServiceKey>,
    address: &InstanceAddress,
) -> Option<StaleOverrides> {
    let node = &server.app.node;
    let client = &connection.client;
    if !services.published.contains(&**key) {
        return None;
    }
    // `StaleOverrides::remove` keeps the overrides of the instances that remain.
    let overrides = StaleOverrides::dropped_by(node, key, client, &[]);
    if !services.batches.contains(&**key) {
        instances::deregister(node, key, client, Some(address), Some(ChangeCause::Deregistered));
    } else if connection_instances::deregister_from_batch(node, key, client, address) {
        return Some(overrides);
    }
    services.published.remove(&**key);
    services.batches.remove(&**key);
    connection.history.lock().deregister(key);
    Some(overrides)
}

/// Replaces the connection's instances of a service, deregistering those that are not listed. Holds
/// the connection's `services` lock, so that a concurrent close leaves nothing behind.
pub(super) async fn publish(
    server: &Server,
    connection: &Arc<Connection>,
    key: &Allowed<Write, ServiceKey>,
    published: Box<[Instance]>,
    kind: RegistrationKind,
) -> Result<(), GrpcError> {
    let node = &server.app.node;
    let deadline = server.app.deadline();
    let client = &connection.client;
    draining::before_registration(node, key, Some(client), &published, deadline).await;
    let stale_overrides = StaleOverrides::dropped_by(node, key, client, &published);
    let registered = connection.with_services(|services| {
        let count = published.len();
        let is_first = instances::register(node, key, client, published, kind)?;
        if count > 1 {
            services.batches.insert(ServiceKey::clone(key));
        } else {
            services.batches.remove(&**key);
        }
        // The Java SDK deregisters a batch by registering the rest of it, which can be nothing.
        if count == 0 && services.published.contains(&**key) {
            connection.history.lock().deregister(key);
        } else if is_first {
            connection.history.lock().deregistered.retain(|it| *it != **key);
            connection.history.record_service(key);
            services.published.insert(node.naming().shared_key(key));
        }
        Ok(())
    });
    registered.unwrap_or_else(|| Err(GrpcError::new(301, "Connection is unregistered.")))?;
    stale_overrides.remove(node, key, deadline).await;
    Ok(())
}

/// Handles `BatchInstanceRequest`: replaces all of the connection's instances of one service.
pub(super) async fn handle_batch(
    context: RequestContext<'_>,
    fields: &JsonFields,
) -> HandlerResult {
    let RequestContext { server, connection, caller } = context;
    let sent_service = SentService::read(fields)?;
    let kind = fields.borrowed("type")?.unwrap_or_default();
    let objects = fields.objects("instances")?;
    let sent: Vec<_> = objects.iter().map(SentInstance::read).collect::<Result<_, _>>()?;
    let result = async {
        let key = caller.authorize(sent_service.key()?)?;
        if kind != REGISTER_MANY {
            return Err(exception(format!("Unsupported request type {kind}")));
        }
        if sent.len() > MAX_BATCH_INSTANCES {
            return Err(exception(format!(
                "too many instances in one request: the limit is {MAX_BATCH_INSTANCES}"
            )));
        }
        let instances = sent.into_iter().map(|it| it.validate(server).map_err(invalid));
        let instances = instances.collect::<Result<_, _>>()?;
        publish(server, connection, &key, instances, RegistrationKind::Batch).await
    };
    Ok(output(result.await, |object| object.text("type", &kind)))
}

/// Handles `PersistentInstanceRequest`: registers or deregisters a persistent instance.
pub(super) async fn persistent(context: RequestContext<'_>, fields: &JsonFields) -> HandlerResult {
    let RequestContext { server, caller, .. } = context;
    let sent_service = SentService::read(fields)?;
    let kind = fields.borrowed("type")?.unwrap_or_default();
    let object = fields.object("instance")?;
    let sent = object.as_ref().map(SentInstance::read).transpose()?;
    let node = &server.app.node;
    let deadline = server.app.deadline();
    let result = async {
        let key = caller.authorize(sent_service.key()?)?;
        let instance = required_instance(server, sent)?;
        match &*kind {
            REGISTER => {
                let cause = ChangeCause::ClientRequest;
                instances::register_persistent(node, &key, &instance, cause, deadline).await?;
            }
            DEREGISTER => {
                instances::deregister_persistent(
                    node,
                    &key,
                    &instance.instance_address(),
                    ChangeCause::Deregistered,
                    deadline,
                )
                .await?;
            }
            other => return Err(exception(format!("Unsupported request type {other}"))),
        }
        Ok(())
    };
    Ok(output(result.await, |object| object.text("type", &kind)))
}

/// Handles `SubscribeServiceRequest`. The response has the instance list, and later changes are
/// pushed.
pub(super) async fn subscribe(context: RequestContext<'_>, fields: &JsonFields) -> HandlerResult {
    let RequestContext { server, connection, caller } = context;
    // The C# SDK sends batch registrations as a `SubscribeServiceRequest`, so pass those on.
    if fields.borrowed("type")?.as_deref() == Some(REGISTER_MANY) {
        return handle_batch(context, fields).await;
    }
    let sent_service = SentService::read(fields)?;
    let subscribes = fields.flag("subscribe", false)?;
    let clusters = fields.text("clusters")?.unwrap_or_default();
    let filter = InstanceFilter { clusters: clusters.as_str().into(), healthy_only: false };
    let naming = &server.app.naming;
    let admitted = instance_reads::admit(server, connection).await;
    let result = || {
        check::clusters(&clusters).map_err(invalid)?;
        let key = caller.authorize(sent_service.key()?)?;
        if subscribes {
            naming.prepare_subscription(&key);
            read_source::record_service(context, &key, &clusters);
        }
        let registered = connection.with_services(|services| {
            if !subscribes {
                services.subscribed.remove(&*key);
                services.fresh.retain(|(_, fresh)| *fresh != *key);
                naming.subscriptions.unsubscribe(&key, &connection.id);
                return Ok(());
            }
            let listener = Arc::<Connection>::clone(connection);
            let subscriber = subscriber(connection, &clusters);
            naming
                .subscriptions
                .subscribe(&key, subscriber, listener)
                .map_err(|reason| GrpcError::new(OVER_THRESHOLD, reason.to_string()))?;
            if services.subscribed.insert(ServiceKey::clone(&key), filter.clone()).is_none() {
                connection.history.record_service(&key);
                services.fresh.push((Instant::now(), ServiceKey::clone(&key)));
            }
            Ok(())
        });
        registered.unwrap_or_else(|| Err(GrpcError::new(301, "Connection is unregistered.")))?;
        // A client that stays is subscribed despite this error, and gets the complete list as a push.
        admitted?;
        let is_hyperf = connection.is_client(&["Nacos-Hyperf-Client"]);
        let form = if is_hyperf { ListFormat::Hyperf } else { ListFormat::Grpc };
        // Read the instance list after subscribing, so that no change is missed.
        Ok(naming.info(&key, form, &filter))
    };
    Ok(match result() {
        Ok(info) => output(Ok(()), |it| it.text("message", "success").shared("serviceInfo", &info)),
        Err(rejection) => output(Err(rejection), |object| object),
    })
}

fn subscriber(connection: &Connection, clusters: &str) -> Subscriber {
    let setup = connection.setup();
    let (ip, agent) =
        setup.map(|it| (it.client_ip.clone(), it.version.clone())).unwrap_or_default();
    let app = connection.application().unwrap_or("unknown");
    Subscriber {
        client: connection.id.clone(),
        ip,
        port: 0,
        agent,
        app: truncate(app.to_owned()),
        clusters: clusters.to_owned(),
    }
}

/// Handles `ServiceQueryRequest`: returns a service's instances without subscribing.
pub(super) async fn query(context: RequestContext<'_>, fields: &JsonFields) -> HandlerResult {
    let RequestContext { server, connection, caller } = context;
    let sent_service = SentService::read(fields)?;
    let clusters = fields.text("cluster")?.unwrap_or_default();
    let healthy_only = fields.flag("healthyOnly", false)?;
    if let Err(rejection) = instance_reads::admit(server, connection).await {
        return Ok(output(Err(rejection), |object| object));
    }
    let found = check::clusters(&clusters).map_err(invalid).and_then(|()| sent_service.key());
    let found = found.and_then(|key| Ok(caller.authorize(key)?));
    Ok(match found {
        Ok(key) => {
            read_source::record_service(context, &key, &clusters);
            let filter = InstanceFilter { clusters: clusters.into(), healthy_only };
            let info = server.app.naming.info(&key, ListFormat::Grpc, &filter);
            output(Ok(()), |object| object.shared("serviceInfo", &info))
        }
        Err(rejection) => output(Err(rejection), |object| object),
    })
}

/// Handles `ServiceListRequest`: returns one page of the service names in a group.
pub(super) async fn list(context: RequestContext<'_>, fields: &JsonFields) -> HandlerResult {
    let RequestContext { server, connection, caller } = context;
    let SentService { namespace, group, .. } = SentService::read(fields)?;
    let number = |name| {
        let text = fields.text(name)?.unwrap_or_default();
        Ok(text.parse::<usize>().unwrap_or_default())
    };
    let page = number("pageNo")?;
    let size = number("pageSize")?;
    if let Err(rejection) = instance_reads::admit(server, connection).await {
        return Ok(output(Err(rejection), |object| object));
    }
    if let Err(reason) = check::names(&namespace, &group, "") {
        return Ok(output(Err(invalid(reason)), |object| object));
    }
    let caller = caller.clone();
    let namespace = namespace.into_owned();
    let group = group.into_owned();
    let listed = server.app.scan_blocking(&server.app.service_lists, move |app, cancellation| {
        let names = services::names(&app.node, &caller, &namespace, &group, cancellation);
        let first = page.saturating_sub(1).saturating_mul(size);
        let shown: Vec<_> = names.iter().skip(first).take(size).collect();
        (names.len(), serde_json::to_vec(&shown).unwrap_or_default())
    });
    let listed = listed.await.map_err(|reason| GrpcError::new(OVER_THRESHOLD, reason.to_string()));
    Ok(match listed {
        Ok((count, shown)) => output(Ok(()), |object| {
            object.number("count", count as u64).raw("serviceNames", &shown)
        }),
        Err(rejection) => output(Err(rejection), |object| object),
    })
}
