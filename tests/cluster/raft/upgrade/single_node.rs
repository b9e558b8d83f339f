//! A single node opens the data directories and backups of every feature level.

use super::fixture::{
    EARLY_RESTORE_DATE, Fixture, backups, data_directories, encrypted, install, keep_history,
    key_file,
};
use super::fixture_data::{assert_all_data, assert_anonymous_access, json};
use crate::harness::{Cluster, Key, Options, quorate_with};

#[tokio::test]
#[ignore = "faults: starts a node three times for each fixture"]
async fn data_directories_of_every_level_load() {
    for Fixture { path, level } in data_directories() {
        // `--auth` applies only to new clusters, so it must have no effect here.
        let options = keep_history(Options::small_log().with("--auth", "enforce"));
        let mut cluster = Cluster::prepare_standalone(&options).await;
        install(&cluster, &path, &[]).await;
        // Start three times: with the archive's own store, with the writes of the first start
        // added, and with the store deleted, so that only the snapshot and log remain.
        for number in 0..3 {
            if number == 2 {
                std::fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
            }
            cluster.start_all();
            cluster.wait_ready().await;
            assert_all_data(&cluster.nodes()[0], level).await;
            if number == 0 && level < 7 {
                assert_anonymous_access(&cluster.nodes()[0]).await;
            }
            if number == 0 && level >= 4 {
                // The node restores the ephemeral instances that were in its cache file when the
                // fixture's node was killed.
                let path = "/nacos/v1/ns/instance/list?groupName=old&serviceName=lively";
                let ephemeral = json(cluster.client(0), path).await;
                assert_eq!(ephemeral["hosts"][0]["weight"], 7.0, "{ephemeral}");
            }
            cluster.client(0).publish(&Key::new("new"), "written since").await.acknowledged();
            cluster.node(0).kill();
        }
    }
}

#[tokio::test]
async fn encrypted_data_of_every_level_loads() {
    let keys = key_file();
    let flags = ["--encryption-key-file", keys.path().to_str().unwrap()];
    let options = keep_history(Options::small_log().with(flags[0], flags[1]));
    for Fixture { path, level } in encrypted() {
        let mut cluster = Cluster::prepare_standalone(&options).await;
        install(&cluster, &path, &flags).await;
        // The second start rebuilds the store from the snapshot and the log.
        for _ in 0..2 {
            cluster.start_all();
            cluster.wait_ready().await;
            assert_all_data(&cluster.nodes()[0], level).await;
            assert_eq!(cluster.client(0).metric("quorate_encryption_enabled").await.unwrap(), 1.0);
            cluster.client(0).publish(&Key::new("new"), "written since").await.acknowledged();
            cluster.node(0).kill();
            std::fs::remove_dir_all(cluster.nodes()[0].data_dir().join("sled")).unwrap();
        }
    }
}

#[tokio::test]
async fn backups_of_every_level_are_restored() {
    for Fixture { path, level } in backups() {
        println!("{}", path.display());
        let mut cluster = Cluster::prepare_standalone(&keep_history(Options::default())).await;
        let data = cluster.nodes()[0].data_dir();
        let args = ["restore", "--from", path.to_str().unwrap(), "--data-dir"];
        let args = [&args[..], &[data.to_str().unwrap()]].concat();
        let output = quorate_with(&args, &[EARLY_RESTORE_DATE], "").await.expect_success();
        // The state hash must match the one that the backup's release computed.
        let recorded = std::fs::read_to_string(path.with_extension("txt")).unwrap();
        let hash = recorded.trim().rsplit(' ').next().unwrap();
        assert!(hash.len() == 32 && output.contains(hash), "{output} {recorded}");
        cluster.start_all();
        cluster.wait_ready().await;
        assert_all_data(&cluster.nodes()[0], level).await;
    }
}
