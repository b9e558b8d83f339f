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

use super::{Done, GROUP, SOON, props, told};

async fn connect(servers: &str, namespace: &str) -> Result<NamingService, super::Failed> {
    let namespace = if namespace.is_empty() { "public" } else { namespace };
    Ok(NamingServiceBuilder::new(props(servers, namespace))
        .enable_auth_plugin_http()
        .build()
        .await?)
}

fn instance(port: i32, version: &str) -> ServiceInstance {
    let metadata = HashMap::from([("version".to_owned(), version.to_owned())]);
    ServiceInstance { ip: "10.0.0.1".to_owned(), port, metadata, ..ServiceInstance::default() }
}

/// Formats instances as sorted port=version pairs, such as "1=a 2=b".
fn shown(instances: &[ServiceInstance]) -> String {
    let mut all: Vec<_> =
        instances.iter().map(|one| format!("{}={}", one.port, one.metadata["version"])).collect();
    all.sort();
    all.join(" ")
}

async fn register(client: &NamingService, service: &str, instance: ServiceInstance) -> Done {
    Ok(client.register_instance(service.into(), Some(GROUP.into()), instance).await?)
}

async fn deregister(client: &NamingService, service: &str, instance: ServiceInstance) -> Done {
    Ok(client.deregister_instance(service.into(), Some(GROUP.into()), instance).await?)
}

/// Queries the server, bypassing the client's cache.
async fn listed(
    client: &NamingService,
    service: &str,
    group: &str,
) -> Result<Vec<ServiceInstance>, super::Failed> {
    Ok(client.get_all_instances(service.into(), Some(group.into()), Vec::new(), false).await?)
}

/// Retries until the service has the expected instances.
async fn lists(client: &NamingService, service: &str, wanted: &str) -> Done {
    let started = Instant::now();
    loop {
        let found = listed(client, service, GROUP).await.map(|found| shown(&found));
        if found.as_deref().is_ok_and(|found| found == wanted) {
            return Ok(());
        }
        if started.elapsed() > SOON {
            return Err(format!("{service} has {found:?}, not {wanted}").into());
        }
        sleep(Duration::from_millis(50)).await;
    }
}

async fn eventually(client: &NamingService, service: &str, instance: ServiceInstance) -> Done {
    for _ in 0..20 {
        if register(client, service, instance.clone()).await.is_ok() {
            return Ok(());
        }
        sleep(Duration::from_millis(500)).await;
    }
    register(client, service, instance).await
}

struct Tell(mpsc::UnboundedSender<String>);

impl NamingEventListener for Tell {
    fn event(&self, event: Arc<NamingChangeEvent>) {
        let _ = self.0.send(shown(event.instances.as_deref().unwrap_or_default()));
    }
}

struct Heard {
    tell: Arc<Tell>,
    lists: Mutex<mpsc::UnboundedReceiver<String>>,
}

impl Heard {
    async fn subscribe(client: &NamingService, service: &str) -> Result<Self, super::Failed> {
        let (tell, lists) = mpsc::unbounded_channel();
        let heard = Self { tell: Arc::new(Tell(tell)), lists: Mutex::new(lists) };
        let (group, tell) = (Some(GROUP.into()), Arc::clone(&heard.tell));
        client.subscribe(service.into(), group, Vec::new(), tell).await?;
        Ok(heard)
    }

    async fn hears(&self, wanted: &str) -> Done {
        let (mut lists, mut others) = (self.lists.lock().await, Vec::new());
        while let Ok(Some(found)) = timeout(SOON, lists.recv()).await {
            if found == wanted {
                return Ok(());
            }
            others.push(found);
        }
        Err(format!("no notification for {wanted}; received {others:?}").into())
    }
}

struct World {
    nodes: Vec<String>,
    servers: String,
    client: NamingService,
    other: NamingService,
    /// Subscribers of one service. Each also registers an instance.
    many: Vec<(NamingService, Heard)>,
}

impl World {
    async fn listed(&self) -> Done {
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

    async fn hear(&self) -> Done {
        let heard = Heard::subscribe(&self.client, "heard").await?;
        let third = connect(&self.servers, "").await?;
        register(&self.other, "heard", instance(1, "a")).await?;
        heard.hears("1=a").await?;
        register(&third, "heard", instance(2, "a")).await?;
        heard.hears("1=a 2=a").await?;
        register(&self.other, "heard", instance(1, "b")).await?;
        heard.hears("1=b 2=a").await?;
        deregister(&self.other, "heard", instance(1, "b")).await?;
        heard.hears("2=a").await
    }

    async fn unhear(&self) -> Done {
        let heard = Heard::subscribe(&self.client, "unheard").await?;
        register(&self.other, "unheard", instance(1, "a")).await?;
        heard.hears("1=a").await?;
        let (group, tell) = (Some(GROUP.into()), Arc::clone(&heard.tell));
        self.client.unsubscribe("unheard".into(), group, Vec::new(), tell).await?;
        register(&self.other, "unheard", instance(1, "b")).await?;
        lists(&self.client, "unheard", "1=b").await?;
        match timeout(Duration::from_secs(2), heard.lists.lock().await.recv()).await {
            Ok(found) => Err(format!("unexpected notification: {found:?}").into()),
            Err(_) => Ok(()),
        }
    }

    async fn batch(&self) -> Done {
        let all = |ports: &[i32]| {
            let instances = ports.iter().map(|port| instance(*port, "a")).collect();
            self.client.batch_register_instance("batch".into(), Some(GROUP.into()), instances)
        };
        all(&[1, 2, 3]).await?;
        lists(&self.other, "batch", "1=a 2=a 3=a").await?;
        all(&[1, 3]).await?;
        lists(&self.other, "batch", "1=a 3=a").await
    }

    async fn weights(&self) -> Done {
        let weighing = |version, weight| ServiceInstance { weight, ..instance(1, version) };
        register(&self.client, "weights", weighing("a", 2.5)).await?;
        lists(&self.other, "weights", "1=a").await?;
        let found = listed(&self.other, "weights", GROUP).await?;
        if found[0].weight != 2.5 {
            return Err(format!("{found:?}").into());
        }
        register(&self.client, "weights", weighing("b", 0.0)).await?;
        lists(&self.other, "weights", "1=b").await
    }

    async fn disabled(&self) -> Done {
        let disabled = ServiceInstance { enabled: false, ..instance(1, "a") };
        register(&self.client, "disabled", disabled).await?;
        register(&self.client, "enabled", instance(1, "a")).await?;
        lists(&self.other, "enabled", "1=a").await?;
        lists(&self.other, "disabled", "").await?;
        register(&self.client, "disabled", instance(1, "b")).await?;
        lists(&self.other, "disabled", "1=b").await
    }

    async fn apart(&self) -> Done {
        let inside = connect(&self.servers, "space-1").await?;
        register(&inside, "apart", instance(1, "a")).await?;
        let another = Some("another".to_owned());
        self.client.register_instance("apart".into(), another, instance(3, "a")).await?;
        // A node's changes replicate in order, so seeing this one implies the previous one.
        register(&self.client, "apart", instance(2, "a")).await?;
        lists(&inside, "apart", "1=a").await?;
        lists(&self.other, "apart", "2=a").await?;
        let found = shown(&listed(&self.other, "apart", "another").await?);
        if found == "3=a" { Ok(()) } else { Err(found.into()) }
    }

    async fn persistent(&self) -> Done {
        let persistent = || ServiceInstance { ephemeral: false, ..instance(1, "a") };
        let brief = connect(&self.servers, "").await?;
        register(&brief, "persistent", persistent()).await?;
        lists(&self.other, "persistent", "1=a").await?;
        drop(brief);
        sleep(Duration::from_secs(1)).await;
        lists(&self.other, "persistent", "1=a").await?;
        deregister(&self.other, "persistent", persistent()).await?;
        lists(&self.client, "persistent", "").await
    }

    async fn gone(&self) -> Done {
        // A dropped client keeps its connection open, so use a child process and kill it.
        let mut brief = std::process::Command::new(std::env::current_exe()?);
        let mut brief = brief.args(["brief", &self.servers]).spawn()?;
        let listed = lists(&self.other, "brief", "1=a").await;
        brief.kill()?;
        brief.wait()?;
        listed?;
        lists(&self.other, "brief", "").await
    }

    async fn all_hear(&self, wanted: &str) -> Done {
        for (_, heard) in &self.many {
            heard.hears(wanted).await?;
        }
        Ok(())
    }

    /// Returns the expected list with the instances of all subscribers.
    fn whole(&self) -> String {
        let all: Vec<_> = (100..).take(self.many.len()).map(|port| format!("{port}=a")).collect();
        all.join(" ")
    }

    async fn twenty(&mut self) -> Done {
        for _ in 0..20 {
            let one = connect(&self.servers, "").await?;
            let heard = Heard::subscribe(&one, "lasting").await?;
            self.many.push((one, heard));
        }
        for ((one, _), port) in self.many.iter().zip(100..) {
            register(one, "lasting", instance(port, "a")).await?;
        }
        self.all_hear(&self.whole()).await
    }

    async fn after(&self) -> Done {
        eventually(&self.client, "after", instance(1, "a")).await?;
        lists(&self.other, "after", "1=a").await
    }

    async fn hear_after(&self) -> Done {
        eventually(&self.client, "lasting", instance(200, "b")).await?;
        self.all_hear(&format!("{} 200=b", self.whole())).await
    }

    async fn nothing_missed(&self) -> Done {
        for (_, heard) in &self.many {
            while let Ok(found) = heard.lists.lock().await.try_recv() {
                if !found.starts_with(&self.whole()) {
                    return Err(format!("unexpected notification: {found}").into());
                }
            }
        }
        Ok(())
    }
}

/// Registers an instance and waits until the process is killed.
pub(super) async fn stay(servers: &str) -> Done {
    let client = connect(servers, "").await?;
    register(&client, "brief", instance(1, "a")).await?;
    std::future::pending().await
}

/// Runs all naming cases and returns the number of failures.
pub(super) async fn run(nodes: Vec<String>) -> Result<usize, super::Failed> {
    let servers = nodes.join(",");
    let last = nodes.last().ok_or("no nodes")?;
    let (client, other) = (connect(&servers, "").await?, connect(last, "").await?);
    let mut world = World { nodes, servers, client, other, many: Vec::new() };
    let mut failed = 0;
    let mut check = |name: &str, done: Done| {
        failed += usize::from(done.is_err());
        told(name, done);
    };
    check("register, list, deregister", world.listed().await);
    check("a subscriber hears of an instance added, changed, removed", world.hear().await);
    check("unsubscribe", world.unhear().await);
    check("batch registration", world.batch().await);
    check("weights", world.weights().await);
    check("disabled instances", world.disabled().await);
    check("groups and namespaces are apart", world.apart().await);
    check("a persistent instance survives its client", world.persistent().await);
    check("the end of a client removes its instance", world.gone().await);
    check("20 subscribers", world.twenty().await);
    if world.nodes.len() > 1 {
        println!("KILL");
        std::io::stdin().lock().read_line(&mut String::new())?;
        check("register with a node killed", world.after().await);
        check("subscribers hear with a node killed", world.hear_after().await);
        check("no instance is missed with a node killed", world.nothing_missed().await);
    }
    Ok(failed)
}
