//! The instances that an outage of Quorate has separated from their clients.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::application::{Application, LIST, keeping_instances, listed};
use super::peer_links::PeerLinks;
use crate::harness::{Cluster, Options, READY_TIMEOUT, assert_holds, wait_until};
use crate::storage::disk_faults::with_shim;

const GRACE: Duration = Duration::from_secs(45);
/// The part of [`GRACE`] that the test can observe, since it notices the end of an outage late.
const OBSERVED_GRACE: Duration = Duration::from_secs(40);

/// Mass-removal protection would keep the instances of these tests for three minutes.
fn without_protection() -> Options {
    Options::default().stable_leader().with("--held-back-percent", "100")
}

async fn register(cluster: &Cluster, node: usize, port: u16) -> Application {
    let app = Application::grpc(cluster, &[node], port);
    app.wait_for("the registration", |it| it.node.is_some()).await;
    app
}

async fn wait_for_ports(cluster: &Cluster, ports: impl Iterator<Item = u16>, timeout: Duration) {
    let ports: BTreeSet<_> = ports.map(u64::from).collect();
    for client in cluster.clients() {
        let is_listed = async || (listed(&client).await == ports).then_some(());
        wait_until(&format!("the instances {ports:?}"), timeout, is_listed).await;
    }
}

/// Behind a Kubernetes Service, the clients that the last node sends away cannot return to it.
#[tokio::test]
#[ignore = "long-faults: outlasts a loss of quorum and the grace period after it"]
async fn grace_period_starts_when_long_loss_of_quorum_ends() {
    // The proxies still accept connections, so the survivor cannot tell that its peers have stopped.
    let (mut cluster, _links) = PeerLinks::start(3, &without_protection()).await;
    let mut apps = Vec::new();
    for (node, port) in [(0, 1), (1, 2), (2, 3)] {
        apps.push(register(&cluster, node, port).await);
    }
    wait_for_ports(&cluster, 1..=3, READY_TIMEOUT).await;
    (1..3).for_each(|at| cluster.node(at).kill());
    apps[0].wait_for("the disconnect", |it| it.node.is_none()).await;
    drop(apps);
    let is_kept = async || listed(cluster.client(0)).await.len() == 3;
    assert_holds("the instances", Duration::from_secs(75), is_kept).await;
    cluster.start_all();
    cluster.wait_ready().await;
    keeping_instances(&cluster, 3, tokio::time::sleep(OBSERVED_GRACE)).await;
    wait_for_ports(&cluster, 0..0, Duration::from_secs(25) + READY_TIMEOUT).await;
}

#[tokio::test]
#[ignore = "long-faults: clients return over more than the grace period"]
async fn returning_clients_extend_grace_period_after_full_restart() {
    const DEAD: u16 = 10;
    let mut cluster = Cluster::start_with(3, &without_protection()).await;
    let node = |port: u16| usize::from(port % 3);
    let apps: Vec<_> = (1..=DEAD).map(|it| Application::grpc(&cluster, &[node(it)], it)).collect();
    wait_for_ports(&cluster, 1..=DEAD, READY_TIMEOUT).await;
    for at in 0..3 {
        cluster.node(at).signal("TERM");
    }
    for at in 0..3 {
        cluster.node(at).wait_exit(READY_TIMEOUT).await;
    }
    drop(apps);
    cluster.start_all();
    cluster.wait_ready().await;
    let started = Instant::now();
    let mut apps = Vec::new();
    keeping_instances(&cluster, DEAD.into(), async {
        for port in 1..DEAD {
            // The times of the returns are the subject of this test.
            sleep_until(started + Duration::from_secs(8) * port.into()).await;
            apps.push(register(&cluster, node(port), port).await);
        }
    })
    .await;
    assert!(started.elapsed() > GRACE);
    // A crash after the outage gets no grace period, although others still have one.
    drop(apps.remove(0));
    let is_removed = async || Some(listed(cluster.client(0)).await).filter(|it| !it.contains(&1));
    assert!(wait_until("the crash", READY_TIMEOUT, is_removed).await.contains(&DEAD.into()));
    wait_for_ports(&cluster, 2..DEAD, Duration::from_secs(15) + READY_TIMEOUT).await;
}

#[tokio::test]
#[ignore = "faults: injects fsync faults"]
async fn slow_save_does_not_delay_later_saves_of_instance_cache() {
    let dir = tempfile::tempdir().unwrap();
    let (controls, mut cluster) = with_shim(dir.path(), &Options::default().stable_leader()).await;
    let file = cluster.nodes()[0].data_dir().join("instances.known");
    let save = async |cluster: &Cluster, service: &str| {
        let path = format!("/nacos/v1/ns/instance?serviceName={service}&ip=127.0.0.1&port=80");
        assert_eq!(cluster.client(0).call("POST", &path).await.unwrap().text(), "ok");
        wait_until(&format!("{service} to be saved"), READY_TIMEOUT, async || {
            String::from_utf8_lossy(&std::fs::read(&file).ok()?).contains(service).then_some(())
        })
        .await;
    };
    std::fs::write(&controls[0], "500").unwrap();
    save(&cluster, "before-deployment").await;
    std::fs::write(&controls[0], "0").unwrap();
    save(&cluster, "after-deployment").await;
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    let list = "/nacos/v1/ns/instance/list?serviceName=after-deployment";
    assert!(cluster.client(0).get_path(list).await.unwrap().text().contains("127.0.0.1"));
}

#[tokio::test]
#[ignore = "faults: restarts all nodes repeatedly"]
async fn node_with_older_cache_waits_for_caches_of_its_peers() {
    let mut cluster = Cluster::start(3).await;
    let file = cluster.nodes()[1].data_dir().join("instances.known");
    // Without the wait, the result depends on the timing of the election.
    for (round, started) in [3, 3, 3, 2].into_iter().enumerate() {
        cluster.node(0).kill();
        let ip = format!("127.0.9.{round}");
        let path = format!("/nacos/v1/ns/instance?serviceName=app&ip={ip}&port=80");
        assert_eq!(cluster.client(1).call("POST", &path).await.unwrap().text(), "ok");
        wait_until("the instance to be saved", READY_TIMEOUT, async || {
            String::from_utf8_lossy(&std::fs::read(&file).ok()?).contains(&ip).then_some(())
        })
        .await;
        cluster.kill_all();
        (0..started).for_each(|at| cluster.node(at).start());
        let list = wait_until("the first list", READY_TIMEOUT, async || {
            cluster.client(0).get_path(LIST).await.ok().filter(|it| it.status == 200)
        })
        .await;
        assert!(list.text().contains(&ip), "round {round}: {list:?}");
        cluster.wait_ready().await;
    }
}
