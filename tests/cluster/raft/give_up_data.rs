//! `quorate cluster join --discard-data` with the operator's files and mounts in the data directory.

use std::fs;

use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, cluster_command, quorate, wait_until};
use crate::storage::disk_faults::SmallDisk;

const SECRET: &str = "a cluster secret for the give-up-data tests";

/// Makes the first node of `leaving` join `target`, then restarts it.
async fn join_and_restart(leaving: &mut Cluster, target: &Cluster) {
    let key = Key::new("key");
    target.client(0).publish(&key, "target").await.acknowledged();
    leaving.client(0).publish(&key, "given up").await.acknowledged();
    let address = target.nodes()[0].peer();
    cluster_command(leaving.client(0), &["join", &address, "--discard-data"])
        .await
        .expect_success();
    let target_id = target.client(0).state().await.unwrap().cluster_id;
    wait_until("membership in the target cluster", READY_TIMEOUT, async || {
        (leaving.client(0).state().await.ok()?.cluster_id == target_id).then_some(())
    })
    .await;
    leaving.wait_ready().await;
    leaving.node(0).kill();
    leaving.start_all();
    leaving.wait_ready().await;
    assert_eq!(leaving.client(0).read(&key).await.as_deref(), Some("target"));
}

#[tokio::test]
async fn give_up_data_leaves_operator_files_in_place() {
    let options = Options::default().long_write_deadline();
    let mut target = Cluster::prepare_standalone(&options).await;
    let mut leaving = target.prepare_second(&options);
    for cluster in [&mut target, &mut leaving] {
        let (data, own) = (cluster.nodes()[0].data_dir(), cluster.nodes()[0].peer());
        fs::create_dir_all(data.join("tls")).unwrap();
        fs::write(data.join("tls/ca.pem"), "the operator's").unwrap();
        // Put the operator's secret at `secret`, a file name that a node without a cluster secret
        // also uses for a file of its own.
        fs::write(data.join("secret"), SECRET).unwrap();
        cluster.node(0).set_flag("--cluster-secret-file", data.join("secret").to_str().unwrap());
        cluster.node(0).set_flag("--peers", &own);
        cluster.start_all();
        cluster.wait_ready().await;
    }
    join_and_restart(&mut leaving, &target).await;
    assert!(leaving.nodes()[0].data_dir().join("tls/ca.pem").exists());
}

#[tokio::test]
#[ignore = "system: needs root to mount a file system"]
async fn give_up_data_keeps_mount_points() {
    let options = Options::small_log().long_write_deadline();
    let target = Cluster::start_standalone(&options).await;
    let mut leaving = target.prepare_second(&options);
    leaving.start_all();
    leaving.wait_ready().await;
    leaving.node(0).stop().await;
    let (data, copy) = (leaving.nodes()[0].data_dir(), leaving.nodes()[0].copy_data_dir("copy"));
    let mut disks = Vec::new();
    for name in ["raft", "snapshot"] {
        disks.push(SmallDisk::mount(data.join(name)));
        for entry in fs::read_dir(copy.join(name)).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), data.join(name).join(entry.file_name())).unwrap();
        }
    }
    leaving.start_all();
    leaving.wait_ready().await;
    join_and_restart(&mut leaving, &target).await;

    let mut paths = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
    let aside = paths.find(|path| path.to_string_lossy().contains("given-up.")).unwrap();
    let report = quorate(&["check", aside.to_str().unwrap()]).await.expect_success();
    assert!(report.contains("1 configurations"), "{report}");
    drop((leaving, disks));
}
