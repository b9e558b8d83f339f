//! Key files, marker contents and a search for them on disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Client, Cluster, CommandOutput, Key, quorate, wait_until};

pub(super) const MARKER: &str = "Zq8xV3kLp0Wm7Ty2Rb5Nd9Hs";
/// The first bytes of a zstd frame.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Time limit for all nodes to rewrite their files, one at a time, on a busy machine.
pub(super) const REWRITE_TIMEOUT: Duration = Duration::from_mins(2);

/// Returns the key file line of the key `kNUMBER`.
pub(super) fn key_line(number: u8) -> String {
    format!("k{number} {}\n", base64::engine::general_purpose::STANDARD.encode([number; 32]))
}

/// One key file for each node of a cluster.
pub(super) struct KeyFiles(TempDir);

impl KeyFiles {
    /// Gives every node these keys, from its next start.
    pub(super) fn assign(cluster: &mut Cluster, keys: &[u8]) -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        (0..cluster.nodes().len()).for_each(|at| files.set(cluster, at, keys));
        files
    }

    /// Replaces the keys of one node.
    pub(super) fn set(&self, cluster: &mut Cluster, at: usize, keys: &[u8]) {
        let temporary = self.dir().join("new");
        fs::write(&temporary, keys.iter().map(|key| key_line(*key)).collect::<String>()).unwrap();
        fs::rename(temporary, self.path(at)).unwrap();
        cluster.node(at).set_flag("--encryption-key-file", &self.path(at));
    }

    pub(super) fn dir(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn path(&self, at: usize) -> String {
        self.dir().join(format!("keys-{at}")).to_str().unwrap().to_owned()
    }
}

pub(super) async fn status(client: &Client) -> Option<Value> {
    let response = client.get_path("/quorate/v1/encryption").await.ok()?;
    assert_eq!(response.status, 200, "{}", response.text());
    Some(serde_json::from_slice(&response.body).unwrap())
}

pub(super) async fn rotate(cluster: &Cluster, key: &str) -> CommandOutput {
    let server = format!("http://{}", cluster.client(0).address());
    quorate(&["encryption", "rotate", key, "--server", &server]).await
}

/// Waits until all files of all nodes use `key`, and returns the status.
pub(super) async fn wait_until_complete(cluster: &Cluster, key: &str) -> Value {
    wait_until(&format!("all files to use {key}"), REWRITE_TIMEOUT, async || {
        // Each request calls every member, so poll less often than `wait_until` does.
        tokio::time::sleep(Duration::from_millis(100)).await;
        let status = status(cluster.client(0)).await?;
        let has_all = status["nodes"].as_array()?.len() == cluster.nodes().len();
        (has_all && status["activeKey"] == key && status["isComplete"] == true).then_some(status)
    })
    .await
}

/// Publishes the marker as formal, historical, gray and pending content.
pub(super) async fn publish_markers(client: &Client) {
    client.publish(&Key::new("formal"), MARKER).await.acknowledged();
    // sled splits a row of this size into chunks.
    client.publish(&Key::new("large"), &MARKER.repeat(1000)).await.acknowledged();
    client.publish(&Key::new("history"), MARKER).await.acknowledged();
    client.publish(&Key::new("history"), "replaced").await.acknowledged();
    let group = Key::new("gray").group;
    let path = format!("/nacos/v1/cs/configs?dataId=gray&group={group}&content={MARKER}");
    let gray = client.post_with(&path, &[("betaIps", "127.0.0.9")]).await.unwrap();
    assert_eq!(gray.text(), "true");
    let tomorrow = std::time::UNIX_EPOCH.elapsed().unwrap() + Duration::from_hours(24);
    let publish = json!({"group": group, "dataId": "pending", "content": MARKER});
    let body = json!({"changes": [{"publish": publish}], "notBefore": tomorrow.as_secs() * 1000});
    let pending = client.post_json("/quorate/v1/rollouts", &body.to_string()).await.unwrap();
    assert_eq!(pending.status, 201, "{}", pending.text());
}

/// Asserts that the replaced content of [`publish_markers`] can be read from the history.
pub(super) async fn assert_history_is_readable(client: &Client) {
    let key = format!("dataId=history&group={}", Key::new("history").group);
    let list = client.get_path(&format!("/nacos/v1/cs/history?search=accurate&{key}")).await;
    let list: Value = serde_json::from_slice(&list.unwrap().body).unwrap();
    let id = list["pageItems"][0]["id"].to_string().replace('"', "");
    let record = client.get_path(&format!("/nacos/v1/cs/history?nid={id}&{key}")).await.unwrap();
    assert!(record.text().contains(MARKER), "{list} {}", record.text());
}

/// Returns the content of every file below `dir`. Skips files that are deleted meanwhile.
pub(super) fn file_contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            files.append(&mut file_contents(&path));
        } else if let Ok(bytes) = fs::read(&path) {
            files.insert(path, bytes);
        }
    }
    files
}

/// Returns whether a file contains the marker, or is a snapshot with a compressed block of rows,
/// which could hide it. In an encrypted snapshot, only the header block can be a zstd frame.
pub(super) fn may_contain_marker(bytes: &[u8]) -> bool {
    // Skip the zeros that fill a segment.
    let end = bytes.chunks(4096).rposition(|chunk| chunk != [0; 4096]).map_or(0, |at| at + 1);
    let bytes = &bytes[..bytes.len().min(end * 4096)];
    let has_marker = bytes.windows(MARKER.len()).any(|window| window == MARKER.as_bytes());
    let is_readable_snapshot = bytes.starts_with(b"QRTSNAP1\x01")
        || bytes.starts_with(b"QRTSNAP1")
            && bytes.windows(4).filter(|window| *window == ZSTD_MAGIC).count() > 1;
    has_marker || is_readable_snapshot
}

/// Returns the files of all nodes that may contain the marker, including deleted files that a node
/// still has open.
pub(super) fn files_with_marker(cluster: &Cluster) -> Vec<String> {
    let mut found = Vec::new();
    for node in cluster.nodes() {
        let mut files: Vec<_> = file_contents(&node.data_dir()).into_iter().collect();
        let open = node.is_running().then(|| fs::read_dir(format!("/proc/{}/fd", node.id())));
        for link in open.into_iter().flatten().flatten().flatten().map(|entry| entry.path()) {
            let Ok(target) = fs::read_link(&link) else { continue };
            if target.to_string_lossy().ends_with("(deleted)") && link.is_file() {
                files.extend(fs::read(&link).ok().map(|bytes| (target, bytes)));
            }
        }
        files.retain(|(_, bytes)| may_contain_marker(bytes));
        found.extend(files.iter().map(|(path, _)| path.display().to_string()));
    }
    found
}
