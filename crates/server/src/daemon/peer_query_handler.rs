//! Handlers for the peer queries that other nodes send to this node ([`crate::domain::operation::peer_query`]).

use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::GrayRule;
use quorate_core::time::Revision;
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;
use quorate_raft::node::status::Role;
use quorate_raft::peer::query::{PeerQueryHandler, QueryFuture};

use crate::api::grpc::Server;
use crate::api::http::native::cluster::{LEADER_STATUS, describe};
use crate::api::state::App;
use crate::domain::access::activity::{CREDENTIAL_USES, DENIALS};
use crate::domain::access::audit::{self, AUDIT_RECORDS, CHECK_AUDIT};
use crate::domain::clients::model::sources::ClientSources;
use crate::domain::clients::model::{CLIENTS, local};
use crate::domain::clients::usage::attribution::{self, ReaderScope};
use crate::domain::clients::usage::readers::{LAST_USES, READERS, local_last_uses, local_readers};
use crate::domain::cluster::grpc_connections::{
    CLIENT_METRICS, CONNECTION_SHARE, CONNECTIONS, LOAD, RELOAD_TO, RESET,
};
use crate::domain::cluster::health::{self, ALARMS, PROGRESS};
use crate::domain::config::listener_clients::{self, CLIENTS_AT_ADDRESS, CLIENTS_OF_KEY};
use crate::domain::config::listeners::{
    self, AFFECTED_LISTENERS, COUNT_LISTENERS, COUNT_LISTENERS_AT, LISTENERS_OF_IP,
    LISTENERS_OF_KEY,
};
use crate::domain::discovery::activity::{self, SERVICE_ACTIVITY, TURNOVER};
use crate::domain::discovery::outages;
use crate::domain::discovery::services::{self, REMOVE_SERVICE};
use crate::domain::discovery::subscribe::SUBSCRIBERS;
use crate::domain::discovery::timeline::event::ServiceEventKind;
use crate::domain::discovery::timeline::query::SERVICE_EVENTS;
use crate::domain::discovery::unhealthy_cause::{self, UNHEALTHY_CAUSES};
use crate::domain::operation::peer_query::{
    AffectedListenersParams, ClientMetricsParams, ClientScope, ClientsAtAddressParams,
    ClientsOfKeyParams, ClientsParams, CountListenersAtParams, LastUsesParams, Load, PeerQuery,
    ReadersParams, ReloadToParams, ResetParams, RolloutListenersParams, TimelineQuery,
    UnhealthyCausesParams, UsageQuery,
};
use crate::domain::reports::callers::{CALLERS, instance_addresses, local_callers};
use crate::domain::rollout::gates::listeners::local_listeners;
use crate::domain::rollout::gates::runner::ROLLOUT_LISTENERS;
use crate::domain::rollout::gates::sample::SampleScope;
use crate::domain::rollout::status::ROLLOUT_GATES;
use crate::platform::blocking::FileThreads;
use crate::platform::cpu_stats;

static AUDIT_READERS: FileThreads = FileThreads::new(4);

/// A failure of any query. The querying node receives only its message.
type QueryFailure = Box<dyn Error + Send + Sync>;

/// The peer query handler of this node.
pub(crate) struct ServerQueryHandler {
    pub(crate) node: Node,
    pub(crate) server: Server,
}

impl PeerQueryHandler for ServerQueryHandler {
    fn handle(&self, query: Bytes) -> QueryFuture {
        let node = self.node.clone();
        let server = self.server.clone();
        Box::pin(async move {
            let response =
                handle(&node, &server, &query).await.map_err(|error| error.to_string())?;
            Ok(Bytes::from(response))
        })
    }
}

async fn sample_listeners(
    node: Node,
    scope: SampleScope,
) -> Result<serde_json::Result<Vec<u8>>, QueryFailure> {
    let sample = move || ROLLOUT_LISTENERS.encode(&local_listeners(&node, &scope));
    Ok(spawn_blocking(sample).await?)
}

async fn count_listeners_at(
    app: &App,
    keys: &[GroupKey],
    revision: Revision,
) -> Result<serde_json::Result<Vec<u8>>, QueryFailure> {
    listeners::wait_until_notified(&app.node, revision).await?;
    let mut counts = listeners::count_local(&app.node, keys);
    for (key, counts) in keys.iter().zip(&mut counts) {
        app.read_tracker.mark_readers(key, revision, counts);
    }
    Ok(COUNT_LISTENERS_AT.encode(&counts))
}

/// Calls `read` with the parts of this node that know about its clients.
fn with_sources<T>(server: &Server, read: impl FnOnce(ClientSources<'_>) -> T) -> T {
    let app = server.app();
    read(ClientSources {
        node: &app.node,
        auth: &app.auth,
        usage: &app.usage,
        activity: &app.client_activity,
        registrants: &app.timeline.registrants,
        connections: server,
        down_since: &|key| outages::find(&app.naming, key).map(|it| it.since_ms),
        is_deleted: &|key| {
            app.timeline.last_change(key).is_some_and(|it| it.kind == ServiceEventKind::Deleted)
        },
        services_in: &|namespace| services::all_unchecked(&app.node, Some(namespace)),
    })
}

async fn report_clients(
    server: &Server,
    params: ClientsParams,
) -> Result<serde_json::Result<Vec<u8>>, QueryFailure> {
    let app = server.app();
    let server = server.clone();
    let is_list = params.scope == ClientScope::All && params.hosts.is_none();
    let report =
        move || CLIENTS.encode(&with_sources(&server, |sources| local::report(sources, &params)));
    if is_list {
        return Ok(app.scan_blocking(&app.searches, move |_, _| report()).await?);
    }
    // Gates and timelines must not wait behind the scans of users.
    Ok(spawn_blocking(report).await?)
}

async fn handle(node: &Node, server: &Server, query: &[u8]) -> Result<Vec<u8>, QueryFailure> {
    let query: PeerQuery = serde_json::from_slice(query)?;
    let key = |text: String| GroupKey::from_record(&text);
    let response = match query {
        PeerQuery::ListenersOfKey(config_key) => {
            LISTENERS_OF_KEY.encode(&listeners::local_by_key(node, &key(config_key)?))
        }
        PeerQuery::RolloutGates(id) => ROLLOUT_GATES.encode(&server.app().rollouts.local_gates(id)),
        PeerQuery::ListenersOfIp(ip) => LISTENERS_OF_IP.encode(&listeners::local_by_ip(node, &ip)),
        PeerQuery::CountListeners(keys) => {
            let keys = keys.into_iter().map(key).collect::<Result<Vec<_>, _>>()?;
            server.app().read_tracker.track(&keys);
            COUNT_LISTENERS.encode(&listeners::count_local(node, &keys))
        }
        PeerQuery::CountListenersAt(CountListenersAtParams { keys, revision }) => {
            let keys = keys.into_iter().map(key).collect::<Result<Vec<_>, _>>()?;
            count_listeners_at(server.app(), &keys, Revision(revision)).await?
        }
        PeerQuery::AffectedListeners(AffectedListenersParams { key: config_key, md5, rule }) => {
            let md5 = Md5::parse(&md5).ok_or("invalid MD5 in peer query")?;
            let rule = rule.map(|(kind, expression)| match kind.as_str() {
                "tag" => GrayRule::Tag(expression.into()),
                _ => GrayRule::Beta(expression.into()),
            });
            let counts = listeners::affected_local(node, &key(config_key)?, md5, rule);
            AFFECTED_LISTENERS.encode(&counts)
        }
        PeerQuery::ClientsOfKey(ClientsOfKeyParams { key: config_key, most: max }) => {
            CLIENTS_OF_KEY.encode(&listener_clients::list_local(node, &key(config_key)?, max))
        }
        PeerQuery::ClientsAtAddress(ClientsAtAddressParams { address, namespace }) => {
            let app = server.app();
            let found = app.scan_blocking(&app.searches, move |app, _| {
                listener_clients::local_at_address(&app.node, &address, namespace.as_deref())
            });
            CLIENTS_AT_ADDRESS.encode(&found.await?)
        }
        PeerQuery::Clients(params) => report_clients(server, params).await?,
        PeerQuery::RolloutListeners(RolloutListenersParams { keys, labels }) => {
            let scope = SampleScope { keys: parse_versions(keys)?, labels, updates: 0 };
            sample_listeners(node.clone(), scope).await?
        }
        PeerQuery::UnhealthyCauses(UnhealthyCausesParams { service, instances }) => {
            let causes = unhealthy_cause::local_causes(&server.app().naming, &service, &instances);
            UNHEALTHY_CAUSES.encode(&causes)
        }
        PeerQuery::Progress => PROGRESS.encode(&health::local_progress(node).await),
        PeerQuery::LeaderStatus => {
            let is_leader = node.status().role == Role::Leader;
            LEADER_STATUS.encode(&is_leader.then(|| describe(node)))
        }
        PeerQuery::Alarms => {
            ALARMS.encode(&health::local_alarms(node, server.shared_connection_alarm()))
        }
        PeerQuery::ClientMetrics(ClientMetricsParams { ip, key }) => {
            CLIENT_METRICS.encode(&server.client_metrics(&ip, key.as_deref()).await)
        }
        PeerQuery::Refusals => {
            let refusals = Arc::clone(&server.app().auth.denials);
            let read = AUDIT_READERS.run(move || refusals.list());
            DENIALS.encode(&read.await??)
        }
        PeerQuery::Uses => CREDENTIAL_USES.encode(&server.app().auth.last_used()),
        PeerQuery::Audit(filter) => {
            let audit = Arc::clone(&server.app().audit);
            // Wait until the events recorded before this query are in the files.
            audit.flush().await;
            let read = AUDIT_READERS.run(move || audit::list_local(&audit, &filter));
            AUDIT_RECORDS.encode(&read.await??)
        }
        PeerQuery::CheckAudit => Ok(check_audit(node.clone(), server.app()).await?),
        PeerQuery::Subscribers(service) => {
            SUBSCRIBERS.encode(&server.app().naming.subscriptions.subscribers_of(&service))
        }
        PeerQuery::Usage(query) => Ok(report_usage(server, query).await?),
        PeerQuery::RemoveService(service) => {
            server.app().timeline.record_deletion(&service).await;
            REMOVE_SERVICE.encode(&())
        }
        PeerQuery::Timeline(query) => Ok(report_timeline(server.clone(), query).await?),
        PeerQuery::Connections => CONNECTIONS.encode(&server.describe_connections()),
        PeerQuery::ConnectionShare => CONNECTION_SHARE.encode(&server.connection_share()),
        PeerQuery::Load => LOAD.encode(&load(node, server)),
        PeerQuery::Reset(ResetParams { id, redirect }) => {
            RESET.encode(&server.reset(&id, redirect.as_deref()))
        }
        PeerQuery::ReloadTo(ReloadToParams { node: target, count, redirect }) => {
            if target == node.status().id {
                server.reload_to(count, redirect.as_deref());
            }
            RELOAD_TO.encode(&())
        }
    };
    Ok(response?)
}

async fn check_audit(node: Node, app: &App) -> Result<Vec<u8>, QueryFailure> {
    let audit = Arc::clone(&app.audit);
    audit.flush().await;
    let read = AUDIT_READERS.run(move || audit::check_local(&node, &audit));
    Ok(CHECK_AUDIT.encode(&read.await??)?)
}

/// Returns the readers that a query names by their services.
async fn reader_scope(
    server: &Server,
    query: &UsageQuery,
) -> Result<Option<ReaderScope>, QueryFailure> {
    if let UsageQuery::Readers(ReadersParams { keys, .. }) = query {
        let keys = keys.iter().filter_map(|key| GroupKey::from_record(key).ok());
        return Ok(Some(ReaderScope::Configs(keys.collect())));
    }
    let UsageQuery::Callers(service) = query else { return Ok(None) };
    let service = service.clone();
    let server = server.clone();
    let find = move || {
        let addresses = with_sources(&server, |sources| instance_addresses(sources, &service));
        ReaderScope::Service(service, addresses)
    };
    Ok(Some(spawn_blocking(find).await?))
}

async fn report_usage(server: &Server, query: UsageQuery) -> Result<Vec<u8>, QueryFailure> {
    let app = server.app();
    let server = server.clone();
    if let Some(scope) = reader_scope(&server, &query).await? {
        attribution::update_for_query(&app.node, &app.usage, scope).await;
    }
    let report = app.scan_blocking(&app.searches, move |app, _| -> Result<_, QueryFailure> {
        let node = &app.node;
        let usage = &app.usage;
        Ok(match query {
            UsageQuery::Callers(service) => {
                let subscriptions = &app.naming.subscriptions;
                CALLERS.encode(&with_sources(&server, |it| {
                    local_callers(it, subscriptions, &service)
                }))?
            }
            UsageQuery::Readers(ReadersParams { keys, limit }) => {
                let keys: Result<Vec<_>, _> =
                    keys.iter().map(|key| GroupKey::from_record(key)).collect();
                READERS.encode(&local_readers(node, usage, &keys?, limit))?
            }
            UsageQuery::LastUses(LastUsesParams { namespace }) => {
                let held = server.held_configs(namespace.as_deref());
                LAST_USES.encode(&local_last_uses(node, usage, &held, namespace.as_deref()))?
            }
        })
    });
    report.await?
}

async fn report_timeline(server: Server, query: TimelineQuery) -> Result<Vec<u8>, QueryFailure> {
    let app = server.app().clone();
    match &query {
        TimelineQuery::ServiceEvents(service) => {
            app.timeline.flush(std::slice::from_ref(service)).await
        }
        TimelineQuery::ServiceActivity(services) => app.timeline.flush(services).await,
        TimelineQuery::Turnover | TimelineQuery::TurnoverIn(_) => app.timeline.flush(&[]).await,
    }
    let report = move || match query {
        TimelineQuery::ServiceEvents(service) => {
            SERVICE_EVENTS.encode(&app.timeline.local_events(&service))
        }
        TimelineQuery::Turnover => TURNOVER.encode(&app.timeline.local_turnover(None)),
        TimelineQuery::TurnoverIn(namespaces) => {
            TURNOVER.encode(&app.timeline.local_turnover(Some(&namespaces)))
        }
        TimelineQuery::ServiceActivity(services) => {
            let found = activity::local_activity(&app.naming, &app.timeline, &app.usage, services);
            SERVICE_ACTIVITY.encode(&found)
        }
    };
    Ok(spawn_blocking(report).await??)
}

/// Parses pairs of a config key and an MD5.
fn parse_versions(pairs: Vec<(String, String)>) -> Result<Vec<(GroupKey, Md5)>, QueryFailure> {
    let parse = |(key, md5): (String, String)| -> Result<_, QueryFailure> {
        Ok((GroupKey::from_record(&key)?, Md5::parse(&md5).ok_or("invalid MD5 in peer query")?))
    };
    pairs.into_iter().map(parse).collect()
}

fn load(node: &Node, server: &Server) -> Load {
    let status = node.status();
    let local = status.members.iter().find(|member| member.id == status.id);
    Load {
        node: status.id,
        address: local.map(|local| local.member.http.clone()).unwrap_or_default(),
        connections: server.count(),
        load: cpu_stats::load().to_string(),
        cpu: server.app().naming.cpu.utilization(),
    }
}
