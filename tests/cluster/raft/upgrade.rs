//! Upgrades: the stored data of every release, and clusters that mix the last release with this build.

pub(crate) mod fixture;
mod fixture_data;
mod rolling;
mod single_node;
mod three_nodes;

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::{Cluster, cluster_status};

/// A write that needs feature level 8.
pub(super) const PUBLISH_WITH_NOTE: &str =
    "/nacos/v1/cs/configs?group=kinds&dataId=noted&content=x&note=n";

/// Returns the path of the last release's binary.
pub(crate) fn old_binary() -> String {
    std::env::var("QUORATE_OLD_BIN").expect("QUORATE_OLD_BIN, which tests/upgrade/run sets")
}

pub(super) fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/data")
}

/// Extracts an archived data directory.
pub(super) fn unpack(archive: &Path, data_dir: &Path) {
    std::fs::create_dir_all(data_dir).unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "-xzf"]).arg(archive).arg("-C").arg(data_dir);
    assert!(tar.status().expect("tar runs").success(), "{tar:?}");
}

pub(crate) async fn feature_level(cluster: &Cluster, at: usize) -> u64 {
    cluster_status(cluster.client(at)).await["featureLevel"].as_u64().expect("a number")
}

/// Makes the kinds of writes that the background writers do not: long contents that keep their
/// metadata, gray releases, batches and naming switches. Writes through every node, so that the
/// leader handles forwarded writes from each release.
pub(super) async fn write_all_kinds(cluster: &Cluster) {
    for (at, client) in cluster.clients().into_iter().enumerate() {
        let key = format!("group=kinds&dataId=long-{at}");
        for (fields, byte) in [("&appName=app&config_tags=a,b", "x"), ("", "y"), ("&tag=t", "z")] {
            let content = byte.repeat(9000);
            let path = format!("/nacos/v1/cs/configs?{key}{fields}&content={content}");
            assert_eq!(client.post_with(&path, &[]).await.unwrap().text(), "true", "{fields}");
        }
        let removed = client.call("DELETE", &format!("/nacos/v1/cs/configs?{key}")).await.unwrap();
        assert_eq!(removed.text(), "true");
        let both = format!(
            r#"{{"changes": [{{"publish": {{"group": "kinds", "dataId": "at-once", "content": "{at}"}}}},
                {{"remove": {{"group": "kinds", "dataId": "long-{at}"}}}}]}}"#
        );
        let created = client.post_json("/quorate/v1/changes", &both).await.unwrap();
        assert_eq!(created.status, 200, "{created:?}");
        let service =
            format!("/nacos/v1/ns/operator/switches?entry=defaultCacheMillis&value=2{at}000");
        assert_eq!(client.call("PUT", &service).await.unwrap().status, 200);
    }
}
