//! A learner in a second region, and the failover in docs/operations/second-region.md.

use std::path::Path;
use std::time::Duration;

use tokio::process::Command;

use super::network_latency::DelayedCluster;
use crate::harness::{
    Cluster, CommandOutput, GrpcClient, Key, Node, Options, QUORATE, READY_TIMEOUT,
    ReadConsistency, assert_holds, clear_quorate_env, cluster_command, cluster_status, quorate,
    wait_until, wait_until_eq, within,
};

const PAGE: &str = include_str!("../../../docs/operations/second-region.md");
const CONTACT_AGE: &str = "quorate_leader_contact_age_seconds";

/// Returns the shell commands in the page's failover section.
fn failover_commands() -> Vec<&'static str> {
    let section = PAGE.split("\n## ").find(|section| section.starts_with("Fail over")).unwrap();
    let blocks = section.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    blocks.flat_map(str::lines).map(str::trim).filter(|line| !line.is_empty()).collect()
}

/// Runs the documented commands on `node`, and returns their output. The harness stands in for
/// systemd, and the current user for the user `quorate`.
async fn fail_over(node: &mut Node) -> String {
    let home = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(QUORATE, home.path().join("quorate")).unwrap();
    let path = format!("{}:{}", home.path().display(), std::env::var("PATH").unwrap());
    let mut printed = String::new();
    for line in failover_commands() {
        match line {
            "systemctl stop quorate" => node.stop().await,
            "systemctl start quorate" => node.start(),
            _ => {
                let line = line.replace("quorate:", "$(id -u)");
                let line = line.replace("/var/lib/quorate", node.data_dir().to_str().unwrap());
                let mut command = Command::new("sh");
                clear_quorate_env(command.as_std_mut());
                // A command without --data-dir would otherwise try the default address.
                command.env("QUORATE_SERVER", format!("http://{}", node.client().address()));
                command.args(["-ec", &line]).env("PATH", &path).current_dir(home.path());
                let output =
                    within(&line, READY_TIMEOUT, command.kill_on_drop(true).output()).await;
                let output = output.unwrap();
                assert!(output.status.success(), "{line}: {output:?}");
                printed += &String::from_utf8_lossy(&output.stdout);
            }
        }
    }
    printed
}

async fn backup(node: &Node, file: &Path, flags: &[&str]) -> CommandOutput {
    let server = format!("http://{}", node.client().address());
    quorate(&[&["backup", file.to_str().unwrap(), "--server", &server], flags].concat()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "faults: delays peer traffic"]
async fn learner_serves_without_voters_and_fails_over_at_150_ms() {
    let mut delayed = DelayedCluster::start(150, Options::default().long_write_deadline()).await;
    let (at, address) = delayed.add_unlisted_node(&["--ready-without-leader"]).await;
    delayed.all.node(at).start();
    delayed.all.nodes()[at].wait_responding().await;
    let add = ["add", &address, "--learner"];
    cluster_command(delayed.all.client(0), &add).await.expect_success();
    let cluster = &mut delayed.all;
    cluster.wait_ready().await;
    let learner = cluster.client(at).clone();
    let keys: Vec<_> = (0..8).map(|number| Key::new(format!("key-{number}"))).collect();
    for (number, key) in keys.iter().enumerate() {
        cluster.client(number % 4).publish(key, &key.data_id).await.acknowledged();
    }
    let applied = cluster.wait_converged().await;
    assert!(learner.metric(CONTACT_AGE).await.unwrap() < 3.0);

    (0..3).for_each(|voter| cluster.node(voter).kill());
    wait_until("the loss of the leader", READY_TIMEOUT, async || {
        assert!(learner.is_ready().await, "the learner left the load balancer");
        (learner.metric(CONTACT_AGE).await.unwrap() > 5.0).then_some(())
    })
    .await;
    assert_eq!(learner.metric("quorate_raft_has_leader").await.unwrap(), 0.0);
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    let stale = backup(&cluster.nodes()[at], &file, &["--stale"]).await.expect_success();
    assert!(stale.contains("last leader contact: 20"), "{stale}");

    cluster.node(at).kill();
    cluster.node(at).start();
    cluster.wait_ready().await;
    assert_holds("readiness", Duration::from_secs(1), || learner.is_ready()).await;
    assert_eq!(learner.metric("quorate_ready").await.unwrap(), 1.0);
    let read = learner.get(&keys[7], ReadConsistency::Local).await.unwrap();
    assert_eq!(read.text(), "key-7");
    let mut grpc = GrpcClient::set_up(cluster.nodes()[at].grpc()).await.unwrap();
    assert_eq!(grpc.query(&keys[7]).await.unwrap().as_deref(), Some("key-7"));

    let printed = fail_over(cluster.node(at)).await;
    assert_eq!(printed.matches(&applied.state_hash).count(), 2, "{applied:?}\n{printed}");
    assert!(printed.contains("last leader contact: none since the node started"), "{printed}");
    assert_ne!(learner.state().await.unwrap().cluster_id, applied.cluster_id);
    for key in &keys {
        assert_eq!(learner.read(key).await.as_ref(), Some(&key.data_id));
    }
    learner.publish(&keys[0], "after the failover").await.acknowledged();

    // The old voters return, and must neither affect the new cluster nor keep it from growing.
    (0..3).for_each(|voter| cluster.node(voter).start());
    let (added, _) = delayed.add_unlisted_node(&[]).await;
    delayed.all.node(added).set_flag("--peers", &address);
    delayed.all.node(added).start();
    delayed.all.wait_ready().await;
    let voters = async || {
        let status = cluster_status(&learner).await;
        status["members"].as_array().unwrap().iter().filter(|it| it["isVoter"] == true).count()
    };
    wait_until_eq(2, voters).await;
    let joined = delayed.all.client(added);
    assert_eq!(joined.read(&keys[0]).await.as_deref(), Some("after the failover"));
    joined.publish(&keys[1], "through the new member").await.acknowledged();
}

#[tokio::test]
async fn empty_node_is_neither_ready_nor_backed_up_without_leader() {
    let options = Options::default().switch("--join-only").switch("--ready-without-leader");
    let mut cluster = Cluster::prepare_standalone(&options).await;
    cluster.start_all();
    let node = &cluster.nodes()[0];
    node.wait_responding().await;
    // A node with data would be ready after 10 s.
    wait_until("12 s without a leader", READY_TIMEOUT, async || {
        assert!(!node.client().is_ready().await);
        (node.client().metric(CONTACT_AGE).await.unwrap() > 12.0).then_some(())
    })
    .await;
    let home = tempfile::tempdir().unwrap();
    let error = backup(node, &home.path().join("backup"), &["--stale"]).await.expect_failure();
    assert!(error.contains("has not copied the cluster's data"), "{error}");
}
