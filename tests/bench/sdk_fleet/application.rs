//! One application with the Java SDK. It has a config connection and a naming connection.
//!
//! Unlike the SDK, it does not reconnect. No server fails in this scenario, so a lost connection is
//! an error.

use std::collections::BTreeMap;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::layout::{Layout, service_name};
use crate::grpc::HEALTH_CHECK_INTERVAL;
use crate::grpc::session::{Profile, Received, Session};
use crate::http::{GROUP, hex_md5};

/// The SDK's number of attempts for each request, and its delay between them.
const ATTEMPTS: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of clients that start at the same time. A slower server takes longer to start the
/// fleet, but its requests do not time out.
const MAX_STARTING: usize = 128;

/// Returns the settings of the connections. The timeouts are longer than the SDK's, because the
/// servers share their CPU with the whole fleet.
pub(super) const fn profile() -> Profile {
    Profile::plain(Duration::from_secs(30))
}

/// The state that all applications share.
pub(super) struct Shared {
    pub(super) layout: Layout,
    node: SocketAddr,
    starts: Semaphore,
    /// The error of each application that has failed.
    pub(super) errors: Mutex<Vec<anyhow::Error>>,
}

impl Shared {
    pub(super) fn new(layout: Layout, node: SocketAddr) -> Self {
        Self { layout, node, starts: Semaphore::new(MAX_STARTING), errors: Mutex::default() }
    }
}

/// The last instance list that an application received for a service.
pub(super) struct InstanceList {
    received_at: Instant,
    /// The healthy instances, sorted.
    pub(super) instances: Vec<SocketAddrV4>,
}

pub(super) struct Application {
    pub(super) shared: Arc<Shared>,
    pub(super) service: usize,
    pub(super) instance: SocketAddrV4,
    /// The MD5 of the content that the application last read, by data ID.
    pub(super) configs: Mutex<BTreeMap<String, String>>,
    /// The instance lists, by service name.
    pub(super) lists: Mutex<BTreeMap<String, InstanceList>>,
    /// Makes the application deregister its instance and close its connections.
    pub(super) shutdown: CancellationToken,
}

/// The fields of responses and pushes that an application reads.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Fields {
    data_id: Option<String>,
    content: Option<String>,
    pub(super) service_info: Option<ServiceInfo>,
}

#[derive(Deserialize)]
pub(super) struct ServiceInfo {
    name: String,
    pub(super) hosts: Option<Vec<Host>>,
}

#[derive(Deserialize)]
pub(super) struct Host {
    ip: std::net::Ipv4Addr,
    port: u16,
    healthy: bool,
}

impl Application {
    /// Runs until the shutdown. Once it has started, it shuts down its `predecessor`.
    pub(super) async fn run(self: Arc<Self>, predecessor: Option<CancellationToken>) {
        if let Err(error) = self.start_and_serve(predecessor).await {
            self.shared.errors.lock().push(error);
        }
    }

    async fn start_and_serve(&self, predecessor: Option<CancellationToken>) -> anyhow::Result<()> {
        let permit = self.shared.starts.acquire().await?;
        let config = self.read_configs().await?;
        let naming = self.register_and_subscribe().await?;
        drop(permit);
        if let Some(predecessor) = predecessor {
            predecessor.cancel();
        }
        let config = async { self.serve(config).await?.close().await };
        let naming = async {
            let mut session = self.serve(naming).await?;
            self.update_instance(&mut session, "deregisterInstance").await?;
            session.close().await
        };
        tokio::try_join!(config, naming).map(drop)
    }

    async fn connect(&self, module: &str) -> anyhow::Result<Session> {
        let identity = self.shared.layout.identity(self.service, self.instance);
        Session::connect_as(&identity, self.shared.node, module, &profile()).await
    }

    async fn read_configs(&self) -> anyhow::Result<Session> {
        let mut session = self.connect("config").await?;
        let mut configs = BTreeMap::new();
        for data_id in self.shared.layout.configs(self.service) {
            let md5 = read(&mut session, &data_id).await?;
            configs.insert(data_id, md5);
        }
        listen(&mut session, &configs).await?;
        *self.configs.lock() = configs;
        Ok(session)
    }

    async fn register_and_subscribe(&self) -> anyhow::Result<Session> {
        let mut session = self.connect("naming").await?;
        self.update_instance(&mut session, "registerInstance").await?;
        for service in self.shared.layout.dependencies(self.service).map(service_name) {
            let body = format!(
                r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}","subscribe":true,"clusters":""}}"#
            );
            let response = request(&mut session, "SubscribeServiceRequest", &body).await?;
            let list = response.parse::<Fields>()?.service_info.context("no instance list")?;
            self.store_list(list, response.at);
        }
        Ok(session)
    }

    /// Sends the instance with the metadata that Spring Cloud Alibaba adds.
    async fn update_instance(&self, session: &mut Session, action: &str) -> anyhow::Result<()> {
        let service = service_name(self.service);
        let ip = self.instance.ip();
        let port = self.instance.port();
        let body = format!(
            r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}","type":"{action}","instance":{{"ip":"{ip}","port":{port},"ephemeral":true,"healthy":true,"enabled":true,"weight":1.0,"clusterName":"DEFAULT","metadata":{{"preserved.register.source":"SPRING_CLOUD"}}}}}}"#
        );
        request(session, "InstanceRequest", &body).await.map(drop)
    }

    /// Handles pushes and sends health checks until the shutdown.
    async fn serve(&self, mut session: Session) -> anyhow::Result<Session> {
        let mut health_checks = health_checks();
        loop {
            tokio::select! {
                () = self.shutdown.cancelled() => return Ok(session),
                push = session.next_push() => self.handle_push(&mut session, &push?).await?,
                _ = health_checks.tick() => {
                    request(&mut session, "HealthCheckRequest", "{}").await?;
                }
            }
        }
    }

    async fn handle_push(&self, session: &mut Session, push: &Received) -> anyhow::Result<()> {
        let fields = push.parse::<Fields>()?;
        if let Some(list) = fields.service_info {
            self.store_list(list, push.at);
        }
        let Some(data_id) = fields.data_id else { return Ok(()) };
        // The SDK asks whether its MD5 is outdated, reads the config, and reports the new MD5.
        let md5 = self.configs.lock().get(&data_id).cloned();
        let md5 = md5.with_context(|| format!("notified of {data_id} without a listener"))?;
        let mut changed = BTreeMap::from([(data_id.clone(), md5)]);
        listen(session, &changed).await?;
        let md5 = read(session, &data_id).await?;
        changed.insert(data_id, md5);
        listen(session, &changed).await?;
        self.configs.lock().extend(changed);
        Ok(())
    }

    /// Keeps the list that arrived last. A push that arrives during a request is handled after the
    /// response, although it can be older.
    fn store_list(&self, list: ServiceInfo, received_at: Instant) {
        let mut lists = self.lists.lock();
        if lists.get(&list.name).is_some_and(|it| it.received_at > received_at) {
            return;
        }
        let healthy = list.hosts.iter().flatten().filter(|host| host.healthy);
        let mut instances: Vec<_> = healthy.map(|it| SocketAddrV4::new(it.ip, it.port)).collect();
        instances.sort_unstable();
        lists.insert(list.name, InstanceList { received_at, instances });
    }
}

fn health_checks() -> Interval {
    let first = tokio::time::Instant::now() + HEALTH_CHECK_INTERVAL;
    let mut interval = tokio::time::interval_at(first, HEALTH_CHECK_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Sends a request, with the SDK's retries. Nacos can refuse the first request of a connection.
pub(super) async fn request(
    session: &mut Session,
    kind: &str,
    body: &str,
) -> anyhow::Result<Received> {
    for _ in 1..ATTEMPTS {
        if let Ok(response) = session.request(kind, body.to_owned()).await {
            return Ok(response);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    session.request(kind, body.to_owned()).await
}

/// Reads a config and returns the MD5 of its content.
pub(super) async fn read(session: &mut Session, data_id: &str) -> anyhow::Result<String> {
    let body = format!(r#"{{"dataId":"{data_id}","group":"{GROUP}","tenant":""}}"#);
    let response = request(session, "ConfigQueryRequest", &body).await?;
    Ok(hex_md5(&response.parse::<Fields>()?.content.context("a config has no content")?))
}

/// Listens to configs, given as their data IDs and MD5s.
async fn listen(session: &mut Session, configs: &BTreeMap<String, String>) -> anyhow::Result<()> {
    let context = |(data_id, md5)| {
        format!(r#"{{"dataId":"{data_id}","group":"{GROUP}","tenant":"","md5":"{md5}"}}"#)
    };
    let contexts: Vec<_> = configs.iter().map(context).collect();
    let body = format!(r#"{{"listen":true,"configListenContexts":[{}]}}"#, contexts.join(","));
    request(session, "ConfigBatchListenRequest", &body).await.map(drop)
}
