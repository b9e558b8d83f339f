//! Scheduled backups to a directory, and the commands that read them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;

use crate::auth::fixture::{AuthCluster, FORBIDDEN, admin_ok};
use crate::harness::{
    Client, Cluster, CommandOutput, Key, Options, READY_TIMEOUT, cluster_command, cluster_status,
    quorate, wait_until, wait_until_eq,
};

/// The name of a backup that is older than any that a test takes.
pub(super) const ANCIENT: &str = "20200101T000000.000Z-1.backup";
pub(super) const OTHER_CLUSTER: &str = "00000000000000ab";

/// Returns the status of scheduled backups, without a listing.
pub(super) async fn report(client: &Client) -> Value {
    let response = client.get_path("/quorate/v1/backups?list=false").await.unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    serde_json::from_str(response.text()).unwrap()
}

/// Waits for a backup of at least `revision`, and returns its description.
pub(crate) async fn wait_for_backup(client: &Client, revision: u64) -> Value {
    wait_until("a scheduled backup", READY_TIMEOUT, async || {
        let last = report(client).await["lastSuccess"].take();
        (last["revision"].as_u64()? >= revision).then_some(last)
    })
    .await
}

/// Runs `quorate backup` against a node.
pub(super) async fn backup_command(client: &Client, args: &[&str]) -> CommandOutput {
    let server = format!("http://{}", client.address());
    quorate(&[&["backup", "--server", &server], args].concat()).await
}

pub(super) fn json_output(output: CommandOutput) -> Value {
    serde_json::from_str(&output.expect_success()).unwrap()
}

pub(super) fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_else(|| panic!("no {field} in {value}"))
}

pub(super) async fn has_overdue_alarm(client: &Client) -> bool {
    let response = client.get_path("/quorate/v1/status").await.unwrap();
    response.text().contains("\"backup_overdue\"")
}

/// Returns the time in a backup's name, in RFC 3339 format.
fn name_time(name: &str) -> String {
    let (time, _) = name.split_once('-').unwrap();
    let time = chrono::NaiveDateTime::parse_from_str(time, "%Y%m%dT%H%M%S%.3fZ").unwrap();
    time.and_utc().to_rfc3339()
}

/// Returns the Unix time in a backup's name, in milliseconds.
pub(super) fn name_millis(name: &str) -> i64 {
    chrono::DateTime::parse_from_rfc3339(&name_time(name)).unwrap().timestamp_millis()
}

fn file_names(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

fn options(root: &Path, every: &str) -> Options {
    let url = format!("file://{}", root.display());
    Options::default().with("--backup-url", url).with("--backup-every", every)
}

#[tokio::test]
async fn directory_backups_are_retained_and_restore_to_recorded_hash() {
    let root = tempfile::tempdir().unwrap();
    let options = options(root.path(), "1h").with("--backup-keep", "2").stable_leader();
    let options = options.with("--backup-keep-daily", "0");
    let cluster = Cluster::start_with(3, &options).await;
    let follower = cluster.client(cluster.followers().await[0]);
    let first = wait_for_backup(follower, 0).await;
    let id = text(&cluster_status(follower).await, "clusterId").to_owned();
    let (own, other) = (root.path().join(&id), root.path().join(OTHER_CLUSTER));
    fs::create_dir(&other).unwrap();
    for path in [own.join("manual.backup"), own.join(ANCIENT), other.join(ANCIENT)] {
        fs::write(path, "").unwrap();
    }
    let (key, mut backups) = (Key::new("k"), Vec::new());
    for content in ["older", "newer"] {
        follower.publish(&key, content).await.acknowledged();
        backups.push(json_output(backup_command(follower, &["now", "--json"]).await));
    }
    let (older, newer) = (text(&backups[0], "name"), text(&backups[1], "name"));
    let retained = BTreeSet::from(["manual.backup", older, newer].map(String::from));
    wait_until_eq(retained, async || file_names(&own)).await;
    assert_ne!(text(&first, "name"), older);
    assert!(other.join(ANCIENT).exists());
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&own), mode(&own.join(newer))), (0o700, 0o600));

    for client in &cluster.clients() {
        let timestamp = "quorate_backup_last_success_timestamp_seconds";
        let expected = (backups[1]["time"].as_u64().unwrap() / 1000) as f64;
        wait_until_eq(expected, async || client.metric(timestamp).await.unwrap()).await;
        assert_eq!(client.metric("quorate_backup_failures_total").await.unwrap(), 0.0);
        assert!(client.metric("quorate_leader_contact_age_seconds").await.unwrap() < 5.0);
    }
    let listed = backup_command(follower, &["ls"]).await.expect_success();
    assert!(listed.contains(older) && listed.contains(text(&backups[1], "stateHash")), "{listed}");

    let url = format!("file://{}", root.path().display());
    let mut new = cluster.prepare_second(&options);
    let data = new.nodes()[0].data_dir();
    let restore = async |args: &[&str]| {
        quorate(
            &[&["restore", "--from", &url, "--data-dir", data.to_str().unwrap()], args].concat(),
        )
        .await
    };
    for (args, message) in [
        (&[][..], "add --latest or --before"),
        (&["--latest"], OTHER_CLUSTER),
        (&["--cluster-id", &id, "--before", "2021-01-01T00:00:00Z"], "no backup for that point"),
        (&["--cluster-id", OTHER_CLUSTER, "--latest"], ANCIENT),
    ] {
        let error = restore(args).await.expect_failure();
        assert!(error.contains(message) && !data.exists(), "{args:?}: {error}");
    }
    let verify = ["backup", "verify", &url, "--cluster-id", &id, "--latest", "--json"];
    assert_eq!(json_output(quorate(&verify).await)["stateHash"], backups[1]["stateHash"]);
    let output = restore(&["--cluster-id", &id, "--before", &name_time(older)]).await;
    let output = output.expect_success();
    assert!(output.contains(text(&backups[0], "stateHash")), "{output}");
    assert!(output.contains("revoked after the backup are valid again"), "{output}");

    // The restored cluster ignores the status in its backup, and starts a directory of its own.
    new.start_all();
    new.wait_ready().await;
    assert_eq!(new.client(0).read(&key).await.as_deref(), Some("older"));
    assert!(!text(&wait_for_backup(new.client(0), 0).await, "url").contains(&id));
    assert_eq!(file_names(&own).len(), 3);
}

#[tokio::test]
async fn leader_crash_during_write_leaves_no_partial_backup() {
    const INTERVAL: Duration = Duration::from_secs(5);
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(3, &options(root.path(), "5s")).await;
    // Only one node has the failpoint. It counts the backups of its own process, so after a change
    // of leader on a busy machine, a second node would crash and the quorum would be lost.
    let crashed = cluster.followers().await[0];
    let survivor = cluster.client((crashed + 1) % 3).clone();
    let state = cluster.client(crashed).state().await.unwrap();
    let peer = cluster.nodes()[crashed].peer();
    cluster.node(crashed).stop().await;
    let first = wait_for_backup(&survivor, 0).await;
    let own = root.path().join(file_names(root.path()).first().unwrap());
    cluster.node(crashed).crash_at(Some("backup-chunk-written"));
    cluster.node(crashed).start();
    let keep_leading = wait_until("a crash during a backup", READY_TIMEOUT, async || {
        // Transfer only between two backups, so that no former leader completes the one that is due.
        let due = report(&survivor).await["nextRunAt"].as_u64()?;
        let remaining = Duration::from_millis(due).checked_sub(UNIX_EPOCH.elapsed().ok()?)?;
        if remaining > INTERVAL / 2 && survivor.state().await.ok()?.leader? != peer {
            // Ignore a failed transfer, because the loop retries it.
            drop(cluster_command(&survivor, &["transfer-leader", &state.node_id]).await);
        }
        None::<()>
    });
    tokio::select! {
        exit = cluster.node(crashed).wait_exit(READY_TIMEOUT) => assert!(!exit.success()),
        () = keep_leading => {}
    }
    let partial = file_names(&own).into_iter().find(|name| name.ends_with(".part")).unwrap();
    assert!(!own.join(partial.trim_end_matches(".part")).exists());

    let next = wait_until("a backup after the crash", READY_TIMEOUT, async || {
        let mut status = report(&survivor).await;
        if name_millis(text(&status["lastSuccess"], "name")) > name_millis(&partial) {
            return Some(status["lastSuccess"].take());
        }
        // The election can take any time, but the interrupted backup must stay due.
        assert!(status["nextRunAt"].as_i64().unwrap() <= name_millis(&partial), "{status}");
        None
    })
    .await;
    wait_until_eq(false, async || own.join(&partial).exists()).await;
    for backup in [first, next] {
        let verified = quorate(&["backup", "verify", text(&backup, "url"), "--json"]).await;
        assert_eq!(json_output(verified)["stateHash"], backup["stateHash"]);
    }
}

#[tokio::test]
async fn missing_directory_raises_alarm_until_it_exists() {
    let home = tempfile::tempdir().unwrap();
    let root = home.path().join("mount");
    let mut cluster = Cluster::start_standalone(&options(&root, "1s")).await;
    let client = cluster.client(0).clone();
    wait_until_eq(true, || has_overdue_alarm(&client)).await;
    let error = backup_command(&client, &["now"]).await.expect_failure();
    assert!(error.contains("the directory does not exist"), "{error}");
    let listed = backup_command(&client, &["ls"]).await;
    assert!(!listed.success && listed.stdout.contains("Last failure"), "{listed:?}");
    assert!(client.is_ready().await && !root.exists());

    fs::create_dir(&root).unwrap();
    wait_for_backup(&client, 0).await;
    wait_until_eq(false, || has_overdue_alarm(&client)).await;
    cluster.node(0).stop().await;
    cluster.start_all();
    cluster.wait_ready().await;
    assert!(client.metric("quorate_backup_failures_total").await.unwrap() >= 3.0);
}

#[tokio::test]
async fn backup_routes_check_permissions_and_input() {
    let auth_cluster = AuthCluster::start(1).await;
    let (cluster, path) = (&auth_cluster.cluster, "/quorate/v1/backups");
    auth_cluster.assert_denied("dev", "GET", path, FORBIDDEN).await;
    admin_ok(cluster, &["role", "grant", "developer", "cluster/backup", "r"]).await;
    let (status, body) = auth_cluster.request_as("dev", "GET", path).await;
    assert!(status == 200 && body.contains(r#""enabled":false"#), "{status} {body}");
    for write in [path, "/quorate/v1/backup?stale=true"] {
        auth_cluster.assert_denied("dev", "POST", write, FORBIDDEN).await;
    }
    for (method, path, status, message) in [
        ("POST", path, 409, "set backup_url"),
        ("GET", "/quorate/v1/backups?list=maybe", 400, "list must be"),
        ("POST", "/quorate/v1/backup?stale=maybe", 400, "stale must be"),
    ] {
        let (found, body) = auth_cluster.request_as("nacos", method, path).await;
        assert!(found == status && body.contains(message), "{path}: {found} {body}");
    }
    let with_token = format!("{path}?accessToken={}", auth_cluster.token("nacos"));
    let response = cluster.client(0).post_json(&with_token, r#"{"url":"/x"}"#).await.unwrap();
    assert!(response.status == 400 && response.text().contains("`url`"), "{response:?}");
    let audit = admin_ok(cluster, &["audit"]).await;
    assert!(audit.contains("backup run"), "{audit}");
}

#[tokio::test]
async fn invalid_backup_settings_stop_startup_without_showing_credentials() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let inside = format!("file://{}/backups", data.display());
    let endpoint = "--backup-s3-endpoint=http://127.0.0.1:1";
    for (flags, messages) in [
        (&["--backup-url", &inside][..], &["outside the data directory"][..]),
        (&["--backup-url", "s3://key:hunter2@bucket", endpoint], &["invalid bucket name"]),
        (&["--backup-s3-endpoint", "http://key:hunter2@127.0.0.1:1"], &["without credentials"]),
        (
            &["--backup-url", "s3://bucket", endpoint],
            &["--backup-s3-credentials-file: required", "--backup-allow-plaintext: must be true"],
        ),
    ] {
        let serve = ["serve", "--http-listen", "127.0.0.1:0", "--data-dir", data.to_str().unwrap()];
        let error = quorate(&[&serve, flags].concat()).await.expect_failure();
        assert!(messages.iter().all(|message| error.contains(message)), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}
