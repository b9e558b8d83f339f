//! Naming cases for the nacos-sdk crate.

use std::collections::HashMap;
use std::io::BufRead;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nacos_sdk::api::naming::{
    NamingChangeEvent, NamingEventListener, NamingService, NamingServiceBuilder, ServiceInstance,
};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{sleep, timeout};

use super::{CaseResult, GROUP, TIMEOUT, props, report};

async fn connect(servers: &str, namespace: &str) -> Result<NamingService, super::CaseError> {
    let namespace = if namespace.is_empty() { "public" } else { namespace };
    Ok(NamingServiceBuilder::new(props(servers, namespace))
        .enable_auth_plugin_http()
        .build()
        .await?)
}

fn instance(port: i32, version: &str) -> ServiceInstance {
    let metadata = HashMap::from([("version".to_owned(), version.to_owned())]);
    ServiceInstance { ip: "127.0.0.1".to_owned(), port, metadata, ..ServiceInstance::default() }
}

/// Formats instances as sorted port=version pairs, such as "1=a 2=b".
fn describe(instances: &[ServiceInstance]) -> String {
    let mut all: Vec<_> =
        instances.iter().map(|one| format!("{}={}", one.port, one.metadata["version"])).collect();
    all.sort();
    all.join(" ")
}

async fn register(client: &NamingService, service: &str, instance: ServiceInstance) -> CaseResult {
    Ok(client.register_instance(service.into(), Some(GROUP.into()), instance).await?)
}

async fn deregister(
    client: &NamingService,
    service: &str,
    instance: ServiceInstance,
) -> CaseResult {
    Ok(client.deregister_instance(service.into(), Some(GROUP.into()), instance).await?)
}

/// Queries the server, bypassing the client's cache.
async fn listed(
    client: &NamingService,
    service: &str,
    group: &str,
) -> Result<Vec<ServiceInstance>, super::CaseError> {
    Ok(client.get_all_instances(service.into(), Some(group.into()), Vec::new(), false).await?)
}

/// Retries until the service has the expected instances.
async fn lists(client: &NamingService, service: &str, expected: &str) -> CaseResult {
    let started = Instant::now();
    loop {
        let found = listed(client, service, GROUP).await.map(|found| describe(&found));
        if found.as_deref().is_ok_and(|found| found == expected) {
            return Ok(());
        }
        if started.elapsed() > TIMEOUT {
            return Err(format!("{service} has {found:?}, not {expected}").into());
        }
        sleep(Duration::from_millis(50)).await;
    }
}

async fn eventually(
    client: &NamingService,
    service: &str,
    instance: ServiceInstance,
) -> CaseResult {
    for _ in 0..20 {
        if register(client, service, instance.clone()).await.is_ok() {
            return Ok(());
        }
        sleep(Duration::from_millis(500)).await;
    }
    register(client, service, instance).await
}

struct Forwarder(mpsc::UnboundedSender<String>);

impl NamingEventListener for Forwarder {
    fn event(&self, event: Arc<NamingChangeEvent>) {
        let _ = self.0.send(describe(event.instances.as_deref().unwrap_or_default()));
    }
}

struct RecordingListener {
    sender: Arc<Forwarder>,
    lists: Mutex<mpsc::UnboundedReceiver<String>>,
}

impl RecordingListener {
    async fn subscribe(client: &NamingService, service: &str) -> Result<Self, super::CaseError> {
        // Unbounded because the SDK's callback cannot wait and must not drop a notification. The
        // test's own few writes limit the length.
        let (sender, lists) = mpsc::unbounded_channel();
        let received = Self { sender: Arc::new(Forwarder(sender)), lists: Mutex::new(lists) };
        let (group, sender) = (Some(GROUP.into()), Arc::clone(&received.sender));
        client.subscribe(service.into(), group, Vec::new(), sender).await?;
        Ok(received)
    }

    async fn receives(&self, expected: &str) -> CaseResult {
        let (mut lists, mut others) = (self.lists.lock().await, Vec::new());
        while let Ok(Some(found)) = timeout(TIMEOUT, lists.recv()).await {
            if found == expected {
                return Ok(());
            }
            others.push(found);
        }
        Err(format!("no notification for {expected}; received {others:?}").into())
    }
}

struct Fixture {
    nodes: Vec<String>,
    servers: String,
    client: NamingService,
    other: NamingService,
    /// Subscribers of one service. Each also registers an instance.
    many: Vec<(NamingService, RecordingListener)>,
}

impl Fixture {
    async fn listed(&self) -> CaseResult {
        register(&self.client, "plain", instance(1, "a")).await?;
        for node in &self.nodes {
            lists(&connect(node, "").await?, "plain", "1=a").await?;
        }
        let (names, _) = self.other.get_service_list(1, 100, Some(GROUP.into())).await?;
        if !names.iter().any(|name| name == "plain") {
            return Err(format!("services: {names:?}").into());
        }
        deregister(&self.client, "plain", instance(1, "a")).await?;
        lists(&self.other, "plain", "").await
    }

    async fn receive(&self) -> CaseResult {
        let received = RecordingListener::subscribe(&self.client, "watched").await?;
        let third = connect(&self.servers, "").await?;
        register(&self.other, "watched", instance(1, "a")).await?;
        received.receives("1=a").await?;
        register(&third, "watched", instance(2, "a")).await?;
        received.receives("1=a 2=a").await?;
        register(&self.other, "watched", instance(1, "b")).await?;
        received.receives("1=b 2=a").await?;
        deregister(&self.other, "watched", instance(1, "b")).await?;
        received.receives("2=a").await
    }

    async fn unsubscribes(&self) -> CaseResult {
        let received = RecordingListener::subscribe(&self.client, "unheard").await?;
        register(&self.other, "unheard", instance(1, "a")).await?;
        received.receives("1=a").await?;
        let (group, sender) = (Some(GROUP.into()), Arc::clone(&received.sender));
        self.client.unsubscribe("unheard".into(), group, Vec::new(), sender).await?;
        register(&self.other, "unheard", instance(1, "b")).await?;
        lists(&self.client, "unheard", "1=b").await?;
        match timeout(Duration::from_secs(2), received.lists.lock().await.recv()).await {
            Ok(found) => Err(format!("unexpected notification: {found:?}").into()),
            Err(_) => Ok(()),
        }
    }

    async fn batch(&self) -> CaseResult {
        let all = |ports: &[i32]| {
            let instances = ports.iter().map(|port| instance(*port, "a")).collect();
            self.client.batch_register_instance("batch".into(), Some(GROUP.into()), instances)
        };
        all(&[1, 2, 3]).await?;
        lists(&self.other, "batch", "1=a 2=a 3=a").await?;
        all(&[1, 3]).await?;
        lists(&self.other, "batch", "1=a 3=a").await
    }

    async fn weights(&self) -> CaseResult {
        let with_weight = |version, weight| ServiceInstance { weight, ..instance(1, version) };
        register(&self.client, "weights", with_weight("a", 2.5)).await?;
        lists(&self.other, "weights", "1=a").await?;
        let found = listed(&self.other, "weights", GROUP).await?;
        if found[0].weight != 2.5 {
            return Err(format!("{found:?}").into());
        }
        register(&self.client, "weights", with_weight("b", 0.0)).await?;
        lists(&self.other, "weights", "1=b").await
    }

    async fn disabled(&self) -> CaseResult {
        let disabled = ServiceInstance { enabled: false, ..instance(1, "a") };
        register(&self.client, "disabled", disabled).await?;
        register(&self.client, "enabled", instance(1, "a")).await?;
        lists(&self.other, "enabled", "1=a").await?;
        lists(&self.other, "disabled", "").await?;
        register(&self.client, "disabled", instance(1, "b")).await?;
        lists(&self.other, "disabled", "1=b").await
    }

    async fn isolation(&self) -> CaseResult {
        let namespaced = connect(&self.servers, "space-1").await?;
        register(&namespaced, "apart", instance(1, "a")).await?;
        let another = Some("another".to_owned());
        self.client.register_instance("apart".into(), another, instance(3, "a")).await?;
        // A node's changes replicate in order, so once the next registration is visible, the
        // previous one is too.
        register(&self.client, "apart", instance(2, "a")).await?;
        lists(&namespaced, "apart", "1=a").await?;
        lists(&self.other, "apart", "2=a").await?;
        let found = describe(&listed(&self.other, "apart", "another").await?);
        if found == "3=a" { Ok(()) } else { Err(found.into()) }
    }

    async fn persistent(&self) -> CaseResult {
        let persistent = || ServiceInstance { ephemeral: false, ..instance(1, "a") };
        let short_lived = connect(&self.servers, "").await?;
        register(&short_lived, "persistent", persistent()).await?;
        lists(&self.other, "persistent", "1=a").await?;
        drop(short_lived);
        sleep(Duration::from_secs(1)).await;
        lists(&self.other, "persistent", "1=a").await?;
        deregister(&self.other, "persistent", persistent()).await?;
        lists(&self.client, "persistent", "").await
    }

    async fn deregistered(&self) -> CaseResult {
        // A dropped client keeps its connection open, so use a child process and kill it.
        let mut short_lived = std::process::Command::new(std::env::current_exe()?);
        let mut short_lived = short_lived.args(["brief", &self.servers]).spawn()?;
        let listed = lists(&self.other, "brief", "1=a").await;
        short_lived.kill()?;
        short_lived.wait()?;
        listed?;
        lists(&self.other, "brief", "").await
    }

    async fn all_receive(&self, expected: &str) -> CaseResult {
        for (_, received) in &self.many {
            received.receives(expected).await?;
        }
        Ok(())
    }

    /// Returns the expected list with the instances of all subscribers.
    fn expected_instances(&self) -> String {
        let all: Vec<_> = (100..).take(self.many.len()).map(|port| format!("{port}=a")).collect();
        all.join(" ")
    }

    async fn twenty(&mut self) -> CaseResult {
        for _ in 0..20 {
            let one = connect(&self.servers, "").await?;
            let received = RecordingListener::subscribe(&one, "lasting").await?;
            self.many.push((one, received));
        }
        for ((one, _), port) in self.many.iter().zip(100..) {
            register(one, "lasting", instance(port, "a")).await?;
        }
        self.all_receive(&self.expected_instances()).await
    }

    async fn after(&self) -> CaseResult {
        eventually(&self.client, "after", instance(1, "a")).await?;
        lists(&self.other, "after", "1=a").await
    }

    async fn receive_after_failure(&self) -> CaseResult {
        eventually(&self.client, "lasting", instance(200, "b")).await?;
        self.all_receive(&format!("{} 200=b", self.expected_instances())).await
    }

    async fn nothing_missed(&self) -> CaseResult {
        for (_, received) in &self.many {
            while let Ok(found) = received.lists.lock().await.try_recv() {
                if !found.starts_with(&self.expected_instances()) {
                    return Err(format!("unexpected notification: {found}").into());
                }
            }
        }
        Ok(())
    }
}

/// Registers an instance and waits until the process is killed.
pub(super) async fn stay_registered(servers: &str) -> CaseResult {
    let client = connect(servers, "").await?;
    register(&client, "brief", instance(1, "a")).await?;
    std::future::pending().await
}

/// Runs all naming cases and returns the number of failures.
pub(super) async fn run(nodes: Vec<String>) -> Result<usize, super::CaseError> {
    let servers = nodes.join(",");
    let last = nodes.last().ok_or("no nodes")?;
    let (client, other) = (connect(&servers, "").await?, connect(last, "").await?);
    let mut fixture = Fixture { nodes, servers, client, other, many: Vec::new() };
    let mut failed = 0;
    let mut check = |name: &str, done: CaseResult| {
        failed += usize::from(done.is_err());
        report(name, done);
    };
    check("register, list, deregister", fixture.listed().await);
    check("a subscriber is notified of instance changes", fixture.receive().await);
    check("unsubscribe", fixture.unsubscribes().await);
    check("batch registration", fixture.batch().await);
    check("weights", fixture.weights().await);
    check("disabled instances", fixture.disabled().await);
    check("groups and namespaces are isolated", fixture.isolation().await);
    check("a persistent instance survives its client", fixture.persistent().await);
    check("closing a client removes its instance", fixture.deregistered().await);
    check("20 subscribers", fixture.twenty().await);
    if fixture.nodes.len() > 1 {
        println!("KILL");
        std::io::stdin().lock().read_line(&mut String::new())?;
        check("register with a node killed", fixture.after().await);
        check("subscribers are notified with a node killed", fixture.receive_after_failure().await);
        check("no instance is missed with a node killed", fixture.nothing_missed().await);
    }
    Ok(failed)
}
