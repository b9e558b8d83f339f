//! Staged rollouts to real SDKs, with the default timing.

mod endings;
mod fleet;
mod prometheus;

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use self::fleet::{App, AppSpec, GO, JAVA_GRPC, JAVA_HTTP, PYTHON};
use crate::harness::{Client, Cluster, Key, StagedChange, assert_holds, wait_until};

const DATA_ID: &str = "app";
/// The promised time from the start of a rollout to its rollback.
const ROLLBACK_TIME: Duration = Duration::from_secs(45);
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// Twenty applications that listen to one config.
struct Deployment {
    apps: Vec<App>,
    client: Client,
    key: Key,
    /// The formal content.
    content: &'static str,
}

impl Deployment {
    /// Starts two clients each of Java 1.4, Java 2 and Python, in this order, and 14 Go clients.
    /// Those at even indexes have the label `zone=a`.
    async fn start(cluster: &Cluster) -> Self {
        let (client, key, content) = (cluster.client(0).clone(), Key::new(DATA_ID), "v1");
        client.publish(&key, content).await.acknowledged();
        cluster.wait_converged().await;
        let sdks = [JAVA_HTTP, JAVA_HTTP, JAVA_GRPC, JAVA_GRPC, PYTHON, PYTHON];
        let mut apps = Vec::new();
        for (sdk, number) in sdks.into_iter().chain([GO; 14]).zip(0..) {
            let labels = if number % 2 == 0 { "zone=a" } else { "zone=b" };
            apps.push(
                App::start(cluster, AppSpec { sdk, number, labels, data_ids: DATA_ID }).await,
            );
        }
        let deployment = Self { apps, client, key, content };
        deployment.wait_until_healthy().await;
        deployment
    }

    /// Waits until all applications listen with the formal content and have registered.
    async fn wait_until_healthy(&self) {
        let instances = self.apps.iter().filter(|app| app.instance_ip.is_some()).count();
        wait_until("20 healthy applications", crate::JVM_START_TIMEOUT, async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            if !self.apps.iter().all(|app| app.content(DATA_ID).as_deref() == Some(self.content)) {
                return None;
            }
            let listeners = self.get("/quorate/v1/configs/clients?group=G&dataId=app").await;
            let service = self.get("/nacos/v1/ns/instance/list?serviceName=app").await;
            let is_healthy = listeners["total"] == 20
                && listeners["current"] == 20
                && service["hosts"].as_array()?.len() == instances;
            is_healthy.then_some(())
        })
        .await;
    }

    async fn get(&self, path: &str) -> Value {
        serde_json::from_slice(&self.client.get_path(path).await.unwrap().body).unwrap()
    }

    /// Returns the addresses of the applications that ever received `content`.
    fn reached(&self, content: &str) -> Vec<&str> {
        let reached = self.apps.iter().filter(|app| app.times_received(content) > 0);
        reached.map(|app| app.address.as_str()).collect()
    }

    fn addresses(&self, indexes: &[usize]) -> Vec<&str> {
        indexes.iter().map(|index| self.apps[*index].address.as_str()).collect()
    }

    async fn roll_out(&self, content: &str, steps: Value) -> StagedChange {
        StagedChange::start(&self.client, &self.key, content, &json!({"steps": steps})).await
    }

    async fn check_each_application_has_its_share(&mut self) {
        let steps = json!([
            {"count": 1, "bake": "30s"},
            {"percent": 25, "bake": "30s"},
            {"percent": 100, "bake": "30s"},
        ]);
        let rollout = self.roll_out("v2", steps).await;
        // The four clients without an instance are a second application.
        for (step, expected) in [(1, 2), (2, 5), (3, 20)] {
            let is_baking = |it: &Value| it["step"] == step && it["clients"]["updated"] == expected;
            rollout.wait(STEP_TIMEOUT, is_baking).await;
            let is_exact = async || self.reached("v2").len() == expected;
            wait_until("the cohort", STEP_TIMEOUT, async || is_exact().await.then_some(())).await;
            assert_holds("only the cohort has the change", Duration::from_secs(10), is_exact).await;
        }
        rollout.wait_for_state("completed", STEP_TIMEOUT).await;
        self.content = "v2";
        let is_once = async || self.apps.iter().all(|app| app.times_received("v2") == 1);
        assert_holds("each listener fired once", Duration::from_secs(6), is_once).await;
        assert_eq!(self.client.read(&self.key).await.as_deref(), Some("v2"));
    }

    async fn check_label_step_reaches_only_matching_grpc_clients(&self) {
        let steps = json!([{"labels": "zone=a", "bake": "1h"}, {"percent": 100, "bake": "30s"}]);
        let rollout = self.roll_out("labeled", steps).await;
        rollout.wait(STEP_TIMEOUT, |it| it["clients"]["updated"] == 9).await;
        let expected = self.addresses(&[2, 4, 6, 8, 10, 12, 14, 16, 18]);
        let is_exact = async || self.reached("labeled") == expected;
        wait_until("the cohort", STEP_TIMEOUT, async || is_exact().await.then_some(())).await;
        let sent = || self.apps.iter().map(App::relayed_bytes).sum::<usize>();
        let before = sent();
        assert_holds("only zone a has the change", Duration::from_secs(5), is_exact).await;
        assert!(
            before > 0 && sent() - before < 4000,
            "HTTP clients sent {} bytes",
            sent() - before
        );
        rollout.act("abort").await;
        self.wait_until_healthy().await;
    }

    /// Rolls out bad content, and returns the addresses that the `clients` gate reports as lost.
    async fn check_rollback(&self, content: &str, first_step: Value) -> Value {
        let formal =
            async || self.get("/quorate/v1/configs?group=G&dataId=app").await["configs"].take();
        let (before, started) = (formal().await, Instant::now());
        self.apps.iter().for_each(App::clear_counts);
        let rollout =
            self.roll_out(content, json!([first_step, {"percent": 100, "bake": "30s"}])).await;
        let mut gate = rollout.wait_for_rollback("clients", ROLLBACK_TIME).await;
        println!("{content}: rolled back after {:.1?}: {}", started.elapsed(), gate["message"]);
        // The supervisor restarts a crashing application at once, and others only now.
        self.apps.iter().for_each(App::restart_if_exited);
        self.wait_until_healthy().await;
        assert_eq!(gate["lostAddresses"], json!(self.reached(content)), "{gate}");
        assert!(before[0]["revision"].is_u64(), "{before}");
        assert_eq!(formal().await, before);
        gate["lostAddresses"].take()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "applications: 20 clients and five minutes of rollouts"]
async fn rollouts_reach_only_their_cohort_and_roll_back_bad_changes() {
    let cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    let mut deployment = Deployment::start(&cluster).await;
    deployment.check_each_application_has_its_share().await;
    deployment.check_label_step_reaches_only_matching_grpc_clients().await;

    let lost = deployment.check_rollback("exit", json!({"count": 1, "bake": "30s"})).await;
    assert_eq!(lost.as_array().unwrap().len(), 2);
    for (content, indexes) in
        [("exit", &[0, 2, 4, 6][..]), ("deregister", &[3, 8]), ("crash", &[7])]
    {
        let cohort = deployment.addresses(indexes);
        let step = json!({"addresses": cohort, "bake": "30s"});
        assert_eq!(deployment.check_rollback(content, step).await, json!(cohort));
    }
}
