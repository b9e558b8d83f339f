//! Starts, replaces and disconnects the applications, and checks what they have received.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::application::{self, Application, Fields, Shared};
use super::layout::{COMMON_CONFIG, Layout, service_name};
use crate::grpc::session::Session;
use crate::http::{GROUP, hex_md5};
use crate::values::value;

const CONFIG_BYTES: usize = 1024;
/// Number of connections that publish the configs.
const PUBLISHERS: usize = 8;
/// Delay between starting one client and the next.
const START_INTERVAL: Duration = Duration::from_millis(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A delivery counts as missing once the server has made no progress for this long.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The applications of one run.
pub(super) struct RunningFleet {
    tasks: JoinSet<()>,
    runtime: Runtime,
    node: SocketAddr,
    shared: Arc<Shared>,
    /// The applications that should be running.
    live: Vec<Arc<Application>>,
    /// Number of applications that have been started, including the replaced ones.
    started: usize,
    /// The MD5 of each published config, by data ID.
    configs: BTreeMap<String, String>,
}

/// The deliveries that the applications still lack.
#[derive(Default)]
struct Missing {
    lists: usize,
    configs: usize,
}

impl RunningFleet {
    /// Publishes the configs and waits until each is readable. Starts no application.
    pub(super) fn prepare(
        layout: Layout,
        node: SocketAddr,
        threads: usize,
    ) -> anyhow::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(threads.max(1)).enable_all().build()?;
        let data_ids: BTreeSet<_> =
            (0..layout.services).flat_map(|it| layout.configs(it)).collect();
        let contents = (1..).map(|stamp| value(stamp, CONFIG_BYTES));
        let configs: Vec<_> = data_ids.into_iter().zip(contents).collect();
        let shares = configs.chunks(configs.len().div_ceil(PUBLISHERS));
        runtime.block_on(try_join_all(shares.map(|share| store(node, share))))?;
        Ok(Self {
            tasks: JoinSet::new(),
            runtime,
            node,
            shared: Arc::new(Shared::new(layout, node)),
            live: Vec::new(),
            started: 0,
            configs: configs.into_iter().map(|(id, content)| (id, hex_md5(&content))).collect(),
        })
    }

    /// Starts all applications and waits until each has its configs and instance lists.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        let layout = self.shared.layout;
        for slot in 0..layout.clients {
            let application = self.spawn(slot % layout.services, None)?;
            self.live.push(application);
            std::thread::sleep(START_INTERVAL);
        }
        self.await_deliveries()
    }

    fn spawn(
        &mut self,
        service: usize,
        predecessor: Option<CancellationToken>,
    ) -> anyhow::Result<Arc<Application>> {
        let application = Arc::new(Application {
            shared: Arc::clone(&self.shared),
            service,
            instance: self.shared.layout.instance(self.started)?,
            configs: Mutex::default(),
            lists: Mutex::default(),
            shutdown: CancellationToken::new(),
        });
        self.started += 1;
        self.tasks.spawn_on(Arc::clone(&application).run(predecessor), self.runtime.handle());
        Ok(application)
    }

    /// Replaces applications at even intervals for `duration`. Consecutive ones belong to different
    /// services.
    pub(super) fn deploy(&mut self, duration: Duration, percent: u32) -> anyhow::Result<()> {
        let per_second = self.live.len() as f64 * f64::from(percent) / 100.0 / 60.0;
        let started = Instant::now();
        let offsets = (0..).map(|count| f64::from(count) / per_second);
        let offsets = offsets.take_while(|offset| *offset < duration.as_secs_f64());
        for (offset, slot) in offsets.zip((0..self.live.len()).cycle()) {
            std::thread::sleep(Duration::from_secs_f64(offset).saturating_sub(started.elapsed()));
            let old = Arc::clone(self.live.get(slot).context("no such client")?);
            let new = self.spawn(old.service, Some(old.shutdown.clone()))?;
            *self.live.get_mut(slot).context("no such client")? = new;
        }
        std::thread::sleep(duration.saturating_sub(started.elapsed()));
        Ok(())
    }

    /// Changes a config to which all applications listen, and waits until each has read it.
    pub(super) fn change_config(&mut self) -> anyhow::Result<()> {
        let content = value(0, CONFIG_BYTES);
        self.configs.insert(COMMON_CONFIG.to_owned(), hex_md5(&content));
        self.runtime.block_on(store(self.node, &[(COMMON_CONFIG.to_owned(), content)]))?;
        self.await_deliveries()
    }

    /// Resets all connections without deregistering, and waits until no instance is listed.
    pub(super) fn disconnect(&mut self) -> anyhow::Result<()> {
        self.runtime.block_on(self.tasks.shutdown());
        self.live.clear();
        self.runtime.block_on(await_empty_services(self.node, self.shared.layout.services))
    }

    /// Waits until every application has the published content of its configs, and lists that
    /// contain exactly the live instances.
    pub(super) fn await_deliveries(&self) -> anyhow::Result<()> {
        let mut instances = BTreeMap::<_, Vec<_>>::new();
        for application in &self.live {
            instances.entry(application.service).or_default().push(application.instance);
        }
        instances.values_mut().for_each(|it| it.sort_unstable());
        let mut fewest = usize::MAX;
        let mut progressed_at = Instant::now();
        loop {
            if let errors @ [first, ..] = self.shared.errors.lock().as_slice() {
                bail!("{} clients failed, the first with: {first:#}", errors.len());
            }
            let Missing { lists, configs } = self.count_missing(&instances);
            if lists + configs == 0 {
                return Ok(());
            }
            if lists + configs < fewest {
                fewest = lists + configs;
                progressed_at = Instant::now();
            }
            ensure!(
                progressed_at.elapsed() < DELIVERY_TIMEOUT,
                "not delivered: {lists} subscribers lack the current instance list, and {configs} listeners the current config"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn count_missing(&self, instances: &BTreeMap<usize, Vec<SocketAddrV4>>) -> Missing {
        let layout = self.shared.layout;
        let mut missing = Missing::default();
        for application in &self.live {
            let lists = application.lists.lock();
            for service in layout.dependencies(application.service) {
                let listed = lists.get(&service_name(service)).map(|it| &it.instances);
                missing.lists += usize::from(listed != instances.get(&service));
            }
            let configs = application.configs.lock();
            for data_id in layout.configs(application.service) {
                missing.configs += usize::from(configs.get(&data_id) != self.configs.get(&data_id));
            }
        }
        missing
    }
}

/// Publishes configs, given as data IDs and contents, and waits until each is readable. Nacos makes
/// them readable asynchronously.
async fn store(node: SocketAddr, configs: &[(String, String)]) -> anyhow::Result<()> {
    let mut session = Session::connect(node, "config", &application::profile()).await?;
    for (data_id, content) in configs {
        let body = serde_json::json!({"dataId": data_id, "group": GROUP, "tenant": "", "content": content});
        application::request(&mut session, "ConfigPublishRequest", &body.to_string()).await?;
    }
    for (data_id, content) in configs {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        while application::read(&mut session, data_id).await.ok() != Some(hex_md5(content)) {
            ensure!(Instant::now() < deadline, "not stored: the config {data_id}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    session.close().await
}

async fn await_empty_services(node: SocketAddr, services: usize) -> anyhow::Result<()> {
    let mut session = Session::connect(node, "naming", &application::profile()).await?;
    let mut deadline = Instant::now() + DELIVERY_TIMEOUT;
    let mut remaining = 0;
    for service in (0..services).map(service_name) {
        loop {
            let list = session.query(&service).await?.parse::<Fields>()?.service_info;
            let listed = list.and_then(|it| it.hosts).map_or(0, |hosts| hosts.len());
            if Instant::now() >= deadline {
                remaining += listed;
                break;
            }
            if listed == 0 {
                deadline = Instant::now() + DELIVERY_TIMEOUT;
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    ensure!(remaining == 0, "not removed: {remaining} instances of disconnected clients");
    session.close().await
}
