//! Tests that the output of the last release stays compatible: `--json` fields, exit codes, audit
//! records and metrics.

use std::collections::BTreeSet;

use super::transcript::{Match, Replay, fixture};
use crate::harness::{Cluster, Options};

#[tokio::test]
async fn json_output_and_audit_records_keep_released_fields() {
    let options = Options::default();
    let (cluster, source) =
        tokio::join!(Cluster::start_standalone(&options), Cluster::start_standalone(&options));
    cluster.wait_for_feature_level().await;
    source.wait_for_feature_level().await;
    let directory = tempfile::tempdir().unwrap();
    let mut replay = Replay::new(&cluster);
    replay.set("source", format!("http://{}", source.client(0).address()));
    replay.set("input", fixture("input").to_str().unwrap());
    replay.set("output", directory.path().join("output").to_str().unwrap());
    replay.assert_matches("commands.txt", Match::Types).await;
}

#[tokio::test]
async fn metrics_keep_released_names_types_and_labels() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let response = cluster.client(0).get_path("/metrics").await.unwrap();
    let lines = response.text().lines();
    let current: BTreeSet<&str> = lines
        .map(|line| if line.starts_with('#') { line } else { line.rsplit_once(' ').unwrap().0 })
        .collect();
    let released = std::fs::read_to_string(fixture("metrics.txt")).unwrap();
    assert!(released.contains("# TYPE quorate_requests counter"), "{released}");
    let missing: Vec<_> = released.lines().filter(|line| !current.contains(line)).collect();
    assert!(missing.is_empty(), "released metrics are missing: {missing:#?}");
}
