//! A node deletes an old on-disk store only if it is redundant, and reports any other.

use std::fs;
use std::path::Path;

use super::corruption::{end_of_log, files_under};
use super::recover::{alarms, recover, wait_for_alarm};
use super::stopped_node::{
    copy_dir, last_content, purge_log, start_with_all_data, stopped_node, wait_until_deleted,
};
use crate::auth::fixture::{AuthCluster, admin_command};
use crate::harness::{Cluster, Key, Options, wait_until_eq};

/// Removes the last write from the log, but not from the store or the watermark.
fn shorten_log(data: &Path) {
    let (segment, mut bytes, end) = end_of_log(data);
    bytes[end - 1024..].fill(0);
    fs::write(segment, bytes).unwrap();
}

async fn wait_for_no_alarm(cluster: &Cluster, at: usize) {
    wait_until_eq("[]".to_owned(), async || alarms(cluster.client(at)).await).await;
}

#[tokio::test]
async fn store_that_power_loss_damaged_is_deleted_before_rebuild() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let history = data.join("sled/store/history");
    let mut bytes = fs::read(&history).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle..].fill(0);
    fs::write(history, bytes).unwrap();
    let output = start_with_all_data(&mut cluster).await;
    assert!(output.contains("unclean shutdown") && !output.contains("ERROR"), "{output}");
    let names = fs::read_dir(data.join("sled")).unwrap().map(|it| it.unwrap().file_name());
    let names = format!("{:?}", names.collect::<Vec<_>>());
    assert!(!names.contains(".bad.") && !names.contains("store.0.removed"), "{names}");
}

#[tokio::test]
async fn store_without_header_is_deleted_only_if_watermark_is_reached() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    for is_watermark_missing in [false, true] {
        fs::remove_dir_all(data.join("sled")).unwrap();
        fs::create_dir_all(data.join("sled/store")).unwrap();
        fs::write(data.join("sled/store/history"), "the rest of a store").unwrap();
        if is_watermark_missing {
            fs::remove_file(data.join("log.watermark")).unwrap();
        }
        start_with_all_data(&mut cluster).await;
        assert_eq!(data.join("sled/store.bad.1").exists(), is_watermark_missing);
        cluster.node(0).stop().await;
    }
}

#[tokio::test]
async fn only_copy_of_write_is_kept_until_operator_removes_it() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let kept = data.join("sled/store.bad.1");
    shorten_log(&data);
    // A readable store would stop the start.
    let rows = fs::read(data.join("sled/store/rows.00000000")).unwrap();
    fs::write(data.join("sled/store/rows.00000000"), vec![0; rows.len()]).unwrap();
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_alarm(cluster.client(0), "store.bad.1 takes up disk space, but it may have").await;
    // The log passes the store's position, and the next start sees no sign of the loss.
    purge_log(&cluster).await;
    cluster.node(0).stop().await;
    cluster.start_all();
    cluster.wait_ready().await;
    wait_for_alarm(cluster.client(0), "store.bad.1 takes up disk space, but it may have").await;

    // Follow the alarm's advice.
    let mut reader = cluster.prepare_second(&Options::default());
    let sled = reader.nodes()[0].data_dir().join("sled");
    fs::create_dir_all(&sled).unwrap();
    copy_dir(&kept, &sled.join("store"));
    fs::write(sled.join("store/rows.00000000"), rows).unwrap();
    recover(&reader.nodes()[0], &[]).await.expect_success();
    start_with_all_data(&mut reader).await;
    fs::remove_dir_all(kept).unwrap();
    wait_for_no_alarm(&cluster, 0).await;
}

#[tokio::test]
async fn copies_of_earlier_release_are_deleted_only_if_redundant() {
    let mut cluster = stopped_node().await;
    let data = cluster.nodes()[0].data_dir();
    let copy = |number: u32| data.join(format!("sled/store.bad.{number}"));
    // Make a store with a write that this node then never had.
    let earlier = cluster.nodes()[0].copy_data_dir("earlier");
    start_with_all_data(&mut cluster).await;
    cluster.client(0).publish(&Key::new("undone"), "x").await.acknowledged();
    cluster.node(0).stop().await;
    let undone = cluster.nodes()[0].copy_data_dir("undone");
    cluster.node(0).restore(&earlier);
    let redundant = cluster.nodes()[0].copy_data_dir("redundant");
    // The lost write's term must end, as it does when the watermark restores the vote.
    start_with_all_data(&mut cluster).await;
    cluster.node(0).stop().await;
    start_with_all_data(&mut cluster).await;
    let mut other = cluster.prepare_second(&Options::default());
    other.start_all();
    other.wait_ready().await;
    other.client(0).publish(&Key::new("foreign"), "x").await.acknowledged();
    other.node(0).stop().await;
    let foreign = other.nodes()[0].data_dir();

    // First while the log has the stores' positions, and then after it has purged them.
    for first in [1, 4] {
        cluster.node(0).stop().await;
        for (number, source) in (first..).zip([&redundant, &undone, &foreign]) {
            copy_dir(&source.join("sled/store"), &copy(number));
        }
        start_with_all_data(&mut cluster).await;
        wait_until_deleted(&copy(first)).await;
        let alarm = wait_for_alarm(cluster.client(0), &format!("store.bad.{}", first + 2)).await;
        assert!(alarm.contains(&format!("store.bad.{}", first + 1)), "{alarm}");
        purge_log(&cluster).await;
    }
    assert!([2, 3, 5, 6].iter().all(|number| copy(*number).join("db").exists()));
}

#[tokio::test]
#[ignore = "faults: damages the log and waits for its repair"]
async fn store_ahead_of_log_is_deleted_after_repair() {
    let mut cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    let data = cluster.nodes()[0].data_dir();
    cluster.client(0).publish(&Key::new("last"), &last_content()).await.acknowledged();
    cluster.wait_converged().await;
    for at in [1, 2] {
        cluster.node(at).kill();
    }
    cluster.node(0).stop().await;
    shorten_log(&data);
    cluster.node(0).start();
    cluster.nodes()[0].wait_responding().await;
    wait_for_alarm(cluster.client(0), "have not yet repaired this node").await;
    assert!(data.join("sled/store.bad.1/db").exists());
    cluster.start_all();
    wait_until_deleted(&data.join("sled/store.bad.1")).await;
    wait_for_no_alarm(&cluster, 0).await;
}

#[tokio::test]
async fn replaced_node_keeps_store_of_its_predecessor() {
    let mut auth = AuthCluster::start(3).await;
    let cluster = &mut auth.cluster;
    let data = cluster.nodes()[2].data_dir();
    cluster.node(2).stop().await;
    let old = cluster.nodes()[2].copy_data_dir("old");
    cluster.node(2).wipe();
    fs::create_dir(&data).unwrap();
    copy_dir(&old.join("sled"), &data.join("sled"));
    cluster.start_all();
    cluster.wait_ready().await;
    // Another node reports the alarm, as a warning.
    wait_until_eq(Some("warning".into()), async || {
        let report = admin_command(cluster, &["doctor", "--json"]).await.stdout;
        let report: serde_json::Value = serde_json::from_str(&report).unwrap();
        let problem =
            report["problems"].as_array()?.iter().find(|it| it["code"] == "store_kept")?;
        Some(problem["severity"].clone())
    })
    .await;
    assert!(files_under(&data.join("sled/store.bad.1")).iter().any(|it| it.ends_with("db")));
}
