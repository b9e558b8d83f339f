//! The outages of two teams that share a chat: `dev` stops many services, and `prod` loses one.

use std::ops::Range;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::chat::{Bot, SLACK};
use super::operator::{Operator, assert_contains};
use crate::auth::clocks::leader;
use crate::auth::fixture::AuthCluster;
use crate::harness::{
    GrpcClient, Options, READY_TIMEOUT, WebhookReceiver, assert_holds, wait_until, wait_until_eq,
};

/// A process whose services are named `s0`, `s1` and so on. Dropping it is a crash.
struct TeamProcess {
    client: GrpcClient,
    token: String,
    namespace: &'static str,
}

impl TeamProcess {
    async fn start(operator: &Operator, namespace: &'static str, services: Range<u32>) -> Self {
        let node = operator.auth.cluster.nodes().len() - 1;
        Self::start_on(operator, node, namespace, services).await
    }

    async fn start_on(
        operator: &Operator,
        node: usize,
        namespace: &'static str,
        services: Range<u32>,
    ) -> Self {
        let client = GrpcClient::set_up(operator.auth.cluster.nodes()[node].grpc()).await.unwrap();
        let token =
            operator.auth.token(if namespace == "dev" { "dev" } else { "nacos" }).to_owned();
        let mut process = Self { client, token, namespace };
        process.send("registerInstance", services).await;
        process
    }

    async fn send(&mut self, action: &str, services: Range<u32>) {
        let kind =
            if action == "subscribe" { "SubscribeServiceRequest" } else { "InstanceRequest" };
        for number in services {
            let body = json!({"namespace": self.namespace, "groupName": "g", "type": action,
                "serviceName": format!("s{number}"), "subscribe": true, "clusters": "",
                "instance": {"ip": "127.0.0.1", "port": 80}});
            let response = self.client.request_as(&self.token, kind, &body).await.unwrap();
            assert!(response.is_success(), "{response:?}");
        }
    }
}

async fn wait_for_problem(operator: &Operator, text: &str) {
    wait_until_eq(true, async || operator.get("problems").await.to_string().contains(text)).await;
}

async fn services_down(operator: &Operator) -> f64 {
    operator.auth.cluster.client(0).metric("quorate_naming_services_down").await.unwrap()
}

#[tokio::test]
async fn crashed_process_is_one_chat_message_and_clean_shutdown_none() {
    let operator = Operator::start().await;
    let (bot, pager) = (Bot::add(&operator, SLACK, "").await, WebhookReceiver::start().await);
    operator.ok(&format!("endpoint set pager {} --namespaces *", pager.url())).await;
    operator.ok("webhook set pager --endpoint pager --types service.*").await;
    let mut job = TeamProcess::start(&operator, "dev", 100..120).await;
    job.send("deregisterInstance", 100..120).await;
    drop(TeamProcess::start(&operator, "prod", 0..1).await);
    drop(TeamProcess::start(&operator, "dev", 0..60).await);

    bot.wait_for("60 services are down\nNamespace: dev\n").await;
    bot.wait_for("a service is down\nService: prod/g/s0\n").await;
    assert_eq!(bot.count("Quorate"), 2);
    wait_until_eq(61, async || pager.requests().len()).await;
    let report = operator.get("problems").await;
    assert_eq!((&report["omitted"], &report["incomplete"]), (&json!(11), &json!([])));
    assert_contains(&report.to_string(), &["prod/g/s0 is down"]);
    let timeline = operator.ok("service events dev/g/s100").await;
    assert!(timeline.contains("deregistered") && !timeline.contains("service down"), "{timeline}");

    // A late caller turns the shutdown into the outage with the most impact, although it is the oldest.
    job.send("subscribe", 100..101).await;
    let first = async || operator.get("problems").await["problems"][0]["subject"]["name"].clone();
    wait_until_eq(Value::from("s100"), first).await;
}

#[tokio::test]
#[ignore = "long-faults: stops thousands of services on three nodes"]
async fn thousands_of_stopped_services_do_not_hide_another_outage() {
    let mut operator = Operator { auth: AuthCluster::start(3).await };
    let bot = Bot::add(&operator, SLACK, "").await;
    operator.auth.wait_applied().await;
    let mut retired = TeamProcess::start(&operator, "dev", 0..2100).await;
    retired.send("deregisterInstance", 0..2100).await;
    drop(TeamProcess::start(&operator, "prod", 0..1).await);
    bot.wait_for("prod/g/s0").await;
    wait_until_eq(1.0, async || services_down(&operator).await).await;
    assert_eq!(bot.count("dev"), 0);

    drop(TeamProcess::start(&operator, "dev", 3000..5100).await);
    wait_for_problem(&operator, "too many services are down").await;
    let crashed = TeamProcess::start(&operator, "dev", 6000..8100).await;
    let mut caller = TeamProcess::start(&operator, "dev", 0..0).await;
    caller.send("subscribe", 6000..8100).await;
    drop(crashed);
    wait_until_eq(4001.0, async || services_down(&operator).await).await;
    drop(TeamProcess::start(&operator, "prod", 1..2).await);
    bot.wait_for("prod/g/s1").await;
    let text = operator.run("doctor", "").await.stdout;
    let limit = ["down in namespace \"dev\". Further", "too many findings"];
    assert_contains(&text, &limit);
    assert_contains(&text, &["prod/g/s0 is down", "prod/g/s1 is down"]);
    let other = operator.run_as("one", "doctor", "").await.stdout;
    assert!(!limit.iter().any(|it| other.contains(it)), "{other}");
    assert_contains(&operator.ok("service events prod/g/s1").await, &["connection closed"]);

    operator.auth.cluster.kill_all();
    operator.auth.cluster.start_all();
    operator.auth.cluster.wait_ready().await;
    drop(TeamProcess::start(&operator, "prod", 2..3).await);
    bot.wait_for("prod/g/s2").await;
    wait_for_problem(&operator, "prod/g/s0 is down").await;
}

/// A cluster with a follower that was paused just after its clients had stopped. `dev/g/s0` to `s2`
/// were shut down, and `s3` crashed. `s2` has a caller, and `prod/g/s0` crashed on node 0.
struct PausedFollower {
    operator: Operator,
    pager: WebhookReceiver,
    follower: usize,
    _caller: TeamProcess,
}

impl PausedFollower {
    async fn start() -> Self {
        let auth = AuthCluster::start_with(3, Options::default().stable_leader()).await;
        let leader = leader(&auth).await;
        let follower = if leader == 1 { 2 } else { 1 };
        let (operator, pager) = (Operator { auth }, WebhookReceiver::start().await);
        operator.ok(&format!("endpoint set pager {} --namespaces *", pager.url())).await;
        operator.ok("webhook set pager --endpoint pager --types service.*").await;
        operator.auth.wait_applied().await;
        let mut job = TeamProcess::start_on(&operator, follower, "dev", 0..3).await;
        let crashing = TeamProcess::start_on(&operator, follower, "dev", 3..4).await;
        let elsewhere = TeamProcess::start_on(&operator, 0, "prod", 0..1).await;
        let mut caller = TeamProcess::start_on(&operator, 0, "dev", 0..0).await;
        caller.send("subscribe", 2..3).await;
        let client = operator.auth.cluster.client(leader);
        // Unlike a client's query, this route does not count as a caller.
        let path = "/nacos/v3/admin/ns/instance/list?namespaceId=dev&groupName=g&serviceName=s3";
        let headers = [("accessToken", operator.auth.token("nacos"))];
        let is_listed =
            async || client.get_with(path, &headers).await.unwrap().text().contains("127.0.0.1");
        wait_until_eq(true, is_listed).await;
        drop(elsewhere);
        // The leader has just checked its services, so it asks for no cause in the next second.
        let down = async || client.metric("quorate_naming_services_down").await.unwrap();
        wait_until_eq(1.0, down).await;
        job.send("deregisterInstance", 0..3).await;
        drop(crashing);
        wait_until_eq(false, is_listed).await;
        operator.auth.cluster.nodes()[follower].signal("STOP");
        Self { operator, pager, follower, _caller: caller }
    }

    fn resume(&self) {
        self.operator.auth.cluster.nodes()[self.follower].signal("CONT");
    }

    /// Returns the event of a service once it has been announced.
    async fn event(&self, namespace: &str, name: &str, timeout: Duration) -> Value {
        wait_until("the announcement", timeout, async || {
            let mut services =
                self.pager.requests().into_iter().map(|it| it.event()["service"].take());
            services.find(|it| it["namespace"] == namespace && it["name"] == name)
        })
        .await
    }
}

#[tokio::test]
#[ignore = "long-faults: pauses a node for longer than the debounce"]
async fn shutdown_on_paused_node_is_not_announced() {
    let it = PausedFollower::start().await;
    // An outage with a known cause or with callers does not wait for the node.
    it.event("prod", "s0", READY_TIMEOUT).await;
    it.event("dev", "s2", READY_TIMEOUT).await;
    let is_quiet = async || it.pager.requests().len() == 2;
    assert_holds("no other announcement", Duration::from_secs(5), is_quiet).await;
    it.resume();
    assert_eq!(it.event("dev", "s3", READY_TIMEOUT).await["cause"], "connection_closed");
    wait_until_eq(3.0, async || services_down(&it.operator).await).await;
    assert_eq!(it.pager.requests().len(), 3);
}

#[tokio::test]
#[ignore = "long-faults: pauses a node for a minute"]
async fn outage_without_cause_is_announced_after_a_minute() {
    let it = PausedFollower::start().await;
    let paused = Instant::now();
    assert_eq!(it.event("dev", "s0", 3 * READY_TIMEOUT).await["cause"], Value::Null);
    assert!(paused.elapsed() > Duration::from_secs(55), "{:?}", paused.elapsed());
    it.resume();
    let is_problem = async |name: &str| {
        it.operator.get("problems").await.to_string().contains(&format!("dev/g/{name} is down"))
    };
    wait_until_eq((false, true), async || (is_problem("s0").await, is_problem("s3").await)).await;
}
