//! Config and naming cases for the nacos-sdk crate (gRPC). Arguments: `config` or `naming`, then
//! the node addresses. Prints one line per case. Prints KILL to request that a node be killed, then
//! waits for a line on standard input.

mod naming;

use std::collections::HashSet;
use std::error::Error;
use std::io::BufRead;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nacos_sdk::api::config::{
    ConfigChangeListener, ConfigResponse, ConfigService, ConfigServiceBuilder,
};
use nacos_sdk::api::props::ClientProps;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const GROUP: &str = "interop";
/// Timeout of one wait. The client resends its MD5s only once a minute, even after a failover, so
/// the timeout must be longer than that.
const TIMEOUT: Duration = Duration::from_secs(75);

type CaseError = Box<dyn Error>;
type CaseResult = Result<(), CaseError>;

/// Prints the result of a case.
fn report(name: &str, done: CaseResult) {
    match done {
        Ok(()) => println!("ok   {name}"),
        Err(reason) => println!("FAIL {name}: {}", reason.to_string().replace('\n', " ")),
    }
}

/// Returns the user name or password in the environment variable `name`, or `nacos` if it is unset.
fn given(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| "nacos".to_owned())
}

fn props(servers: &str, namespace: &str) -> ClientProps {
    ClientProps::new()
        .server_addr(servers)
        .namespace(namespace)
        .app_name("interop")
        .config_load_cache_at_start(false)
        .naming_load_cache_at_start(false)
        .cache_dir("cache")
        // A client with credentials logs in before its first request.
        .auth_username(given("CLIENT_USER"))
        .auth_password(given("CLIENT_PASSWORD"))
}

async fn connect(servers: &str, namespace: &str) -> Result<ConfigService, CaseError> {
    Ok(ConfigServiceBuilder::new(props(servers, namespace))
        .enable_auth_plugin_http()
        .build()
        .await?)
}

async fn publish(client: &ConfigService, key: &str, content: &str) -> CaseResult {
    let done = client.publish_config(key.into(), GROUP.into(), content.into(), None).await?;
    if done { Ok(()) } else { Err(format!("publish of {key}: false").into()) }
}

async fn remove(client: &ConfigService, key: &str) -> CaseResult {
    let done = client.remove_config(key.into(), GROUP.into()).await?;
    if done { Ok(()) } else { Err(format!("removal of {key}: false").into()) }
}

/// Retries a read until it returns `expected`, because another node may lag briefly. An empty
/// string means that the config must not exist.
async fn await_value(client: &ConfigService, key: &str, expected: &str) -> CaseResult {
    let mut found = String::new();
    for _ in 0..100 {
        let read = client.get_config(key.into(), GROUP.into()).await;
        found = read.map(|read| read.content().clone()).unwrap_or_default();
        if found == expected {
            return Ok(());
        }
        sleep(Duration::from_millis(50)).await;
    }
    Err(format!("{key} is {found:.80?}").into())
}

async fn eventually(client: &ConfigService, key: &str, content: &str) -> CaseResult {
    for _ in 0..20 {
        if publish(client, key, content).await.is_ok() {
            return Ok(());
        }
        sleep(Duration::from_millis(500)).await;
    }
    Err("all attempts failed".into())
}

struct RecordingListener(mpsc::UnboundedSender<String>);

impl ConfigChangeListener for RecordingListener {
    fn notify(&self, response: ConfigResponse) {
        let _ = self.0.send(response.content().clone());
    }
}

struct KeyRecorder(Arc<Mutex<HashSet<String>>>);

impl ConfigChangeListener for KeyRecorder {
    fn notify(&self, response: ConfigResponse) {
        if response.content() == "notified" {
            self.0.lock().unwrap().remove(response.data_id());
        }
    }
}

struct Fixture {
    nodes: Vec<String>,
    servers: String,
    client: ConfigService,
    other: ConfigService,
    received: mpsc::UnboundedReceiver<String>,
}

impl Fixture {
    async fn receives(&mut self, expected: &str) -> CaseResult {
        while let Some(found) = timeout(TIMEOUT, self.received.recv()).await? {
            if found == expected {
                return Ok(());
            }
        }
        Err(format!("no notification for {expected}").into())
    }

    async fn publish_get(&self) -> CaseResult {
        for node in &self.nodes {
            publish(&connect(node, "").await?, "plain", node).await?;
            await_value(&self.client, "plain", node).await?;
            await_value(&self.other, "plain", node).await?;
        }
        Ok(())
    }

    async fn round_trip(&self, key: &str, content: &str) -> CaseResult {
        publish(&self.client, key, content).await?;
        await_value(&self.other, key, content).await
    }

    async fn removal(&self) -> CaseResult {
        publish(&self.client, "removed", "x").await?;
        await_value(&self.client, "removed", "x").await?;
        remove(&self.client, "removed").await?;
        await_value(&self.client, "removed", "").await?;
        remove(&self.client, "removed").await
    }

    async fn namespaces(&self) -> CaseResult {
        let namespaced = connect(&self.servers, "space-1").await?;
        publish(&namespaced, "plain", "inside").await?;
        await_value(&namespaced, "plain", "inside").await?;
        await_value(&self.client, "plain", self.nodes.last().unwrap()).await
    }

    async fn compare_and_set(&self) -> CaseResult {
        // The md5 of "1".
        const FIRST: &str = "c4ca4238a0b923820dcc509a6f75849b";
        publish(&self.client, "cas", "1").await?;
        let cas = |content: &str| {
            let (key, group) = ("cas".to_owned(), GROUP.to_owned());
            self.client.publish_config_cas(key, group, content.to_owned(), None, FIRST.to_owned())
        };
        if !cas("2").await? {
            return Err("the correct MD5 was rejected".into());
        }
        if cas("3").await.unwrap_or_default() {
            return Err("a wrong MD5 was accepted".into());
        }
        await_value(&self.client, "cas", "2").await
    }

    async fn listen(&mut self, listener: Arc<RecordingListener>) -> CaseResult {
        self.client.add_listener("watched".into(), GROUP.into(), listener).await?;
        // Wait before publishing. The client sends the listen request before it records the key
        // locally, and loses a push that arrives in between.
        sleep(Duration::from_secs(1)).await;
        // Create the config and then change it, because the client does not notify listeners of the
        // first content or of a removal.
        publish(&self.other, "watched", "created").await?;
        await_value(&self.client, "watched", "created").await?;
        sleep(Duration::from_secs(1)).await;
        publish(&self.other, "watched", "changed").await?;
        self.receives("changed").await?;
        // The MD5 that the client last reported can be a minute old. The server must push this
        // change even if the new content has that MD5 again.
        publish(&self.other, "watched", "created").await?;
        self.receives("created").await?;
        remove(&self.other, "watched").await?;
        publish(&self.other, "watched", "again").await?;
        self.receives("again").await
    }

    async fn silent(&mut self) -> CaseResult {
        publish(&self.other, "watched", "again").await?;
        match timeout(Duration::from_secs(3), self.received.recv()).await {
            Ok(found) => Err(format!("unexpected notification: {found:?}").into()),
            Err(_) => Ok(()),
        }
    }

    async fn many(&self) -> CaseResult {
        let names = (0..500).map(|number| format!("many-{number}"));
        let left = Arc::new(Mutex::new(names.clone().collect::<HashSet<_>>()));
        for name in names.clone() {
            // Create the config first, because the client does not report the first content.
            publish(&self.other, &name, "before").await?;
        }
        for name in names.clone() {
            await_value(&self.client, &name, "before").await?;
            let listener = Arc::new(KeyRecorder(Arc::clone(&left)));
            self.client.add_listener(name, GROUP.into(), listener).await?;
        }
        for name in names {
            publish(&self.other, &name, "notified").await?;
        }
        for _ in 0..900 {
            if left.lock().unwrap().is_empty() {
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
        Err(format!("{} listeners were not notified", left.lock().unwrap().len()).into())
    }

    async fn after(&self) -> CaseResult {
        eventually(&self.client, "plain", "after").await?;
        await_value(&self.client, "plain", "after").await
    }

    async fn listen_after(&mut self) -> CaseResult {
        eventually(&self.client, "watched", "after").await?;
        self.receives("after").await
    }
}

#[tokio::main]
async fn main() -> Result<(), CaseError> {
    let subject = std::env::args().nth(1).ok_or("no subject")?;
    let nodes: Vec<String> = std::env::args().skip(2).collect();
    let failed = match subject.as_str() {
        "config" => configurations(nodes).await?,
        "naming" => naming::run(nodes).await?,
        _ => return naming::stay_registered(&nodes.join(",")).await,
    };
    println!("{}", if failed == 0 { "all passed".to_owned() } else { format!("{failed} failed") });
    std::process::exit(i32::from(failed > 0));
}

/// Runs all config cases and returns the number of failures.
async fn configurations(nodes: Vec<String>) -> Result<usize, CaseError> {
    let servers = nodes.join(",");
    let (client, other) =
        (connect(&servers, "").await?, connect(nodes.last().ok_or("no nodes")?, "").await?);
    // Unbounded because the SDK's callback cannot wait and must not drop a notification. The
    // test's own few writes limit the length.
    let (sender, received) = mpsc::unbounded_channel();
    let mut fixture = Fixture { nodes, servers, client, other, received };
    let mut failed = 0;
    let mut check = |name: &str, done: CaseResult| {
        failed += usize::from(done.is_err());
        report(name, done);
    };
    check("publish, get", fixture.publish_get().await);
    check("unicode", fixture.round_trip("unicode", "配置 ✓ 😀 \n\t&=+%#\"'<>").await);
    check("1 MiB", fixture.round_trip("large", &"0123456789abcdef".repeat(64 * 1024)).await);
    check("remove", fixture.removal().await);
    check("namespaces are isolated", fixture.namespaces().await);
    check("compare and set", fixture.compare_and_set().await);
    let listener = Arc::new(RecordingListener(sender));
    check("a listener is notified of creation, change and removal", fixture.listen(listener).await);
    check("unchanged content sends no notification", fixture.silent().await);
    check("500 keys", fixture.many().await);
    if fixture.nodes.len() > 1 {
        println!("KILL");
        std::io::stdin().lock().read_line(&mut String::new())?;
        check("publish, get with a node killed", fixture.after().await);
        check("a listener is notified with a node killed", fixture.listen_after().await);
    }
    Ok(failed)
}
