//! The gates tell harm from jobs and scaling by the way in which Go processes end. The steps are those
//! of `standard`, and all times are a fifth of the defaults.

use std::cell::Cell;
use std::time::Duration;

use serde_json::{Value, json};

use super::fleet::{App, AppSpec, GO, JOB};
use crate::harness::{Cluster, Key, Options, StagedChange, quorate_with, wait_until};

const TIMEOUT: Duration = Duration::from_mins(8);

/// A cluster whose applications each get a new address.
struct GoFleets {
    cluster: Cluster,
    started: Cell<u8>,
}

impl GoFleets {
    /// Starts processes, and waits until they have received `content`.
    async fn start(&self, data_ids: &str, labels: &str, count: usize, content: &str) -> Vec<App> {
        let mut apps = Vec::new();
        for _ in 0..count {
            let number = self.started.replace(self.started.get() + 1);
            apps.push(
                App::start(&self.cluster, AppSpec { sdk: GO, number, labels, data_ids }).await,
            );
        }
        let has_started = |it: &App| it.times_received(content) + it.times_received("v1") > 0;
        wait_until("the processes", TIMEOUT, async || apps.iter().all(has_started).then_some(()))
            .await;
        apps
    }

    /// Rolls out a content to four pods, in a config of the same name.
    async fn roll_out(&self, content: &str) -> (Vec<App>, StagedChange) {
        let (client, key) = (self.cluster.client(0), Key::new(content));
        client.publish(&key, "v1").await.acknowledged();
        let pods = self.start(content, "", 4, "v1").await;
        let path = format!("/quorate/v1/configs/clients?group=G&dataId={content}");
        let registered = async || {
            client.get_path(&path).await.unwrap().text().matches(r#""application":"app""#).count()
        };
        wait_until("four instances", TIMEOUT, async || (registered().await == 4).then_some(()))
            .await;
        let steps = json!([{"count": 1, "bake": "1m"}, {"percent": 25, "bake": "1m"}, {"percent": 100, "bake": "1m"}]);
        (pods, StagedChange::start(client, &key, content, &json!({"steps": steps})).await)
    }

    async fn check_canary_is_rolled_back(&self, content: &str) {
        let (_pods, rollout) = self.roll_out(content).await;
        assert_eq!(expect(&rollout, content, "rolled_back").await["step"], 1);
    }

    async fn check_new_pods_pause(&self, content: &str) {
        let (mut pods, rollout) = self.roll_out(content).await;
        rollout.wait(TIMEOUT, |it| it["step"] == 3).await;
        for _ in 0..4 {
            pods.extend(self.start(content, "", 1, content).await);
        }
        expect(&rollout, content, "paused").await;
    }

    /// Adds three pods in the last step, and then removes them and one other.
    async fn check_autoscaling(&self) -> Vec<App> {
        let (mut pods, rollout) = self.roll_out("scaled").await;
        rollout.wait(TIMEOUT, |it| it["step"] == 3).await;
        pods.extend(self.start("scaled", "", 3, "scaled").await);
        rollout.wait(TIMEOUT, |it| it["clients"]["updated"] == 7).await;
        pods[3..].iter().for_each(App::shut_down);
        let timeline = expect(&rollout, "scaled", "completed").await["timeline"].to_string();
        assert!(timeline.contains("while running: 3; at startup: 0."), "{timeline}");
        pods
    }

    /// A job listens for half of the time.
    async fn check_job(&self) -> Vec<App> {
        let (pods, rollout) = self.roll_out("job").await;
        let run_job = async {
            let (job, mut schedule) = (
                self.start("job", JOB, 1, "job").await,
                tokio::time::interval(Duration::from_secs(6)),
            );
            loop {
                schedule.tick().await;
                job[0].restart_if_exited();
                schedule.tick().await;
                job[0].shut_down();
            }
        };
        tokio::select! {
            _ = expect(&rollout, "job", "completed") => pods,
            never = run_job => never,
        }
    }
}

/// Waits until a rollout pauses or ends, and checks its state.
async fn expect(rollout: &StagedChange, content: &str, state: &str) -> Value {
    let found =
        rollout.wait(TIMEOUT, |it| it["state"] != "pending" && it["state"] != "running").await;
    println!(
        "{content}: {} in step {}: {}",
        found["state"], found["step"], found["cause"]["message"]
    );
    assert_eq!(found["state"], state, "{found}");
    found
}

async fn fleets() -> GoFleets {
    let options = Options::default().stable_leader().with("--rollout-check-interval", "1s");
    let cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    GoFleets { cluster, started: Cell::new(0) }
}

#[tokio::test]
#[ignore = "applications: 28 Go processes and four minutes of rollouts"]
async fn harmful_changes_do_not_complete() {
    let fleets = fleets().await;
    tokio::join!(
        fleets.check_canary_is_rolled_back("leak"),
        fleets.check_canary_is_rolled_back("no-refresh"),
        fleets.check_canary_is_rolled_back("shutdown"),
        fleets.check_new_pods_pause("no-start"),
        fleets.check_new_pods_pause("hang"),
    );
}

#[tokio::test]
#[ignore = "applications: 12 Go processes and four minutes of rollouts"]
async fn jobs_and_autoscaling_stop_no_change_and_are_no_problem() {
    let fleets = fleets().await;
    let _pods = tokio::join!(fleets.check_autoscaling(), fleets.check_job());
    let server = format!("http://{}", fleets.cluster.client(0).address());
    quorate_with(&["doctor"], &[("QUORATE_SERVER", &server)], "").await.expect_success();
}
