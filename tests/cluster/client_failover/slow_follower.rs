//! The listeners of a follower that is ready, but always seconds behind its leader.

use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::application::{Application, key, publish};
use super::peer_links::{PeerLinks, roles};
use crate::harness::{Key, Options, READY_TIMEOUT, wait_until};

#[tokio::test]
#[ignore = "faults: delays replication, and pauses a node"]
async fn slow_follower_resumes_notifying_after_pause() {
    let (cluster, links) = PeerLinks::start(3, &Options::default()).await;
    let [leader, slow, _] = roles(&cluster).await;
    let leader = cluster.client(leader);
    publish(leader, "old").await;
    let app = Application::grpc(&cluster, &[slow], 1);
    app.wait_for_config("old").await;
    // A slow disk causes such a lag only within a narrow range of write rates.
    links.delay_after(slow, "filler", Duration::from_millis(3500));
    let write_steadily = async {
        let mut ticks = interval(Duration::from_millis(200));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for number in 0_u64.. {
            ticks.tick().await;
            drop(leader.try_publish(&Key::new("filler"), &number.to_string()).await);
        }
    };
    let check = async {
        publish(leader, "slow").await;
        app.wait_for_config("slow").await;
        cluster.nodes()[slow].signal("STOP");
        // The pause must outlast the lease of the listeners.
        sleep(Duration::from_secs(2)).await;
        cluster.nodes()[slow].signal("CONT");
        let is_ready = async || cluster.client(slow).is_ready().await.then_some(());
        wait_until("the follower to be ready", READY_TIMEOUT, is_ready).await;
        publish(leader, "new").await;
        app.wait_for_config("new").await;
    };
    tokio::select! {
        () = write_steadily => {}
        () = check => {}
    }
}

#[tokio::test]
#[ignore = "long-faults: keeps a follower more than 10 s behind"]
async fn lagging_node_notifies_listeners_if_ready_without_leader() {
    let options = Options::default().switch("--ready-without-leader").stable_leader();
    let (cluster, links) = PeerLinks::start(3, &options).await;
    let [leader, slow, _] = roles(&cluster).await;
    let (leader, replica) = (cluster.client(leader), cluster.client(slow));
    publish(leader, "old").await;
    let app = Application::grpc(&cluster, &[slow], 1);
    app.wait_for_config("old").await;
    links.delay_gradually(slow, "filler", Duration::from_secs(15));
    let write_steadily = async {
        let mut ticks = interval(Duration::from_millis(400));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for number in 0_u64.. {
            ticks.tick().await;
            drop(leader.try_publish(&Key::new("filler"), &number.to_string()).await);
        }
    };
    let check = async {
        let publish_and_time = async |content: &str| {
            publish(leader, content).await;
            let published = Instant::now();
            let is_served = async || replica.read(&key()).await.filter(|it| it == content);
            wait_until("the follower to serve the change", 2 * READY_TIMEOUT, is_served).await;
            published.elapsed()
        };
        let (started, mut number) = (Instant::now(), 0);
        // A node counts as behind after 10 s.
        while publish_and_time(&number.to_string()).await < Duration::from_secs(14) {
            number += 1;
            assert!(started.elapsed() < 3 * READY_TIMEOUT, "the follower does not lag");
        }
        publish_and_time("new").await;
        app.wait_for_config("new").await;
        assert_eq!(app.observed().connects, 1);
    };
    tokio::select! {
        () = write_steadily => {}
        () = check => {}
    }
}
