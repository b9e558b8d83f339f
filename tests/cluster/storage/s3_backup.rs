//! Scheduled backups to a real S3 server, with faults between the nodes and the server.

mod faulty_proxy;
mod seaweedfs;

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tempfile::TempDir;

use self::faulty_proxy::{FaultyProxy, S3Fault, tls_fixture};
use self::seaweedfs::{ACCESS_KEY, BUCKET, SECRET_KEY, SeaweedFs};
use super::scheduled_backup::{
    ANCIENT, OTHER_CLUSTER, backup_command, has_overdue_alarm, json_output, name_millis, report,
    text, wait_for_backup,
};
use crate::auth::fixture::admin_ok;
use crate::harness::{
    Client, Cluster, Key, Options, READY_TIMEOUT, TestRng, cluster_status, quorate, quorate_with,
    timed, wait_until, wait_until_eq,
};
use crate::raft::snapshot_catch_up::random_text;

/// The prefix has characters that signatures and listings encode in different ways.
const PREFIX: &str = "prod/a b+c";
const INTERVAL: Duration = Duration::from_secs(4);

/// Three nodes that back up to SeaweedFS through a faulty proxy, and retain one backup.
struct S3Cluster {
    cluster: Cluster,
    id: String,
    s3: SeaweedFs,
    proxy: FaultyProxy,
    home: TempDir,
}

fn url() -> String {
    format!("s3://{BUCKET}/{PREFIX}")
}

fn write_credentials(home: &TempDir, secret: &str) -> String {
    let (path, temporary) = (home.path().join("credentials"), home.path().join("new"));
    let text =
        format!("[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {secret}\n");
    fs::write(&temporary, text).unwrap();
    fs::rename(temporary, &path).unwrap();
    path.to_str().unwrap().to_owned()
}

impl S3Cluster {
    async fn start() -> Self {
        let (s3, home) = (SeaweedFs::start().await, tempfile::tempdir().unwrap());
        let proxy = FaultyProxy::start(s3.client.address()).await;
        let options = Options::default()
            .long_write_deadline()
            .with("--log", "debug,reqwest=trace,hyper=trace,hyper_util=trace,openraft=info,h2=info")
            .with("--backup-url", url())
            .with("--backup-every", format!("{}s", INTERVAL.as_secs()))
            .with("--backup-keep", "1")
            .with("--backup-keep-daily", "0")
            .with("--backup-s3-endpoint", format!("https://{}", proxy.address))
            .with("--backup-s3-ca-file", tls_fixture("ca.pem"))
            .with("--backup-s3-credentials-file", write_credentials(&home, SECRET_KEY))
            .switch("--backup-allow-plaintext");
        let cluster = Cluster::start_with(3, &options).await;
        // The backup must be long enough for the proxy to interrupt it.
        let content = random_text(&mut TestRng::new("contents"), 1 << 20);
        let revision = cluster.client(0).publish(&Key::new("large"), &content).await.acknowledged();
        wait_for_backup(cluster.client(0), revision).await;
        let id = text(&cluster_status(cluster.client(0)).await, "clusterId").to_owned();
        Self { cluster, id, s3, proxy, home }
    }

    fn client(&self) -> &Client {
        self.cluster.nodes().iter().find(|node| node.is_running()).unwrap().client()
    }

    fn key(&self, name: &str) -> String {
        format!("{PREFIX}/{}/{name}", self.id)
    }

    /// Waits until the last attempt has failed with `message`, and returns the status.
    async fn wait_for_failure(&self, message: &str) -> Value {
        wait_until(message, READY_TIMEOUT, async || {
            let report = report(self.client()).await;
            report["lastFailure"]["message"].as_str()?.contains(message).then_some(report)
        })
        .await
    }

    async fn check_leader_killed_during_upload(&mut self) {
        self.proxy.set(S3Fault::StalledUpload);
        let stalled =
            wait_until("an upload", READY_TIMEOUT, async || self.proxy.state.lock().stalled.take());
        let request_line = stalled.await;
        let name = request_line.split('?').next().unwrap().rsplit('/').next().unwrap();
        let leader = self.cluster.leader().await;
        self.cluster.node(leader).kill();
        self.proxy.set(S3Fault::None);
        assert!(!self.s3.keys().await.contains(&self.key(name)), "{name}");
        let revision: u64 =
            name.split_once('-').unwrap().1.trim_end_matches(".backup").parse().unwrap();
        let (next, _, scheduling_delay) = timed(wait_for_backup(self.client(), revision)).await;
        let delay = name_millis(text(&next, "name")) - name_millis(name);
        let delay = Duration::from_millis(delay.try_into().unwrap());
        assert!(delay <= INTERVAL + scheduling_delay, "{delay:?} {scheduling_delay:?}");
        self.cluster.start_all();
        self.cluster.wait_ready().await;
    }

    /// Ends with failing credentials, so that the bucket no longer changes.
    async fn check_failures_delete_nothing(&self) {
        self.proxy.set(S3Fault::Down);
        self.wait_for_failure("cannot list").await;
        self.s3.put_empty(&self.key(ANCIENT)).await;
        let before = self.s3.keys().await;
        assert!(before.len() >= 2, "{before:?}");

        self.proxy.set(S3Fault::StalledUpload);
        let stalled = async || self.proxy.state.lock().stalled.take();
        wait_until("an upload", READY_TIMEOUT, stalled).await;
        for client in &self.cluster.clients() {
            client.publish(&Key::new("during"), "stall").await.acknowledged();
        }
        let failure = report(self.client()).await["lastFailure"].take();
        assert!(text(&failure, "message").contains("cannot list"), "writes waited: {failure}");
        self.wait_for_failure("no progress").await;

        self.proxy.set(S3Fault::CorruptDownload);
        self.wait_for_failure("differs from the backup").await;
        write_credentials(&self.home, "wrong-secret");
        let report = self.wait_for_failure("SignatureDoesNotMatch").await;
        assert_eq!(self.s3.keys().await, before);
        for client in &self.cluster.clients() {
            wait_until_eq(true, || has_overdue_alarm(client)).await;
            assert!(client.metric("quorate_backup_failures_total").await.unwrap() >= 3.0);
            client.publish(&Key::new("during"), "failure").await.acknowledged();
        }
        let listed = backup_command(self.client(), &["ls"]).await;
        assert!(!listed.success && listed.stdout.contains("check the secret key"), "{listed:?}");
        self.assert_no_secret(&format!("{report} {listed:?}"));
    }

    async fn check_restore(&self) {
        let last = report(self.client()).await["lastSuccess"].take();
        let credentials = self.home.path().join("environment");
        let exports = format!(
            "export AWS_ACCESS_KEY_ID={ACCESS_KEY}\nexport AWS_SECRET_ACCESS_KEY='{SECRET_KEY}'"
        );
        fs::write(&credentials, exports).unwrap();
        let (endpoint, url) = (format!("http://{}", self.s3.client.address()), url());
        let flags = ["--s3-endpoint", &endpoint, "--json"];
        let temporary = tempfile::tempdir().unwrap();
        let variables = [
            ("QUORATE_BACKUP_S3_CREDENTIALS_FILE", credentials.to_str().unwrap()),
            ("TMPDIR", temporary.path().to_str().unwrap()),
        ];
        let run =
            async |args: &[&str]| quorate_with(&[args, &flags].concat(), &variables, "").await;
        let listed = json_output(run(&["backup", "ls", &url]).await);
        assert_eq!(listed["backups"][0]["sizeBytes"], last["sizeBytes"], "{listed}");
        let verified = json_output(run(&["backup", "verify", text(&last, "url")]).await);
        assert_eq!(verified["stateHash"], last["stateHash"]);
        let absent = run(&["backup", "verify", &format!("{url}/x.backup")]).await.expect_failure();
        assert!(absent.contains("NoSuchKey"), "{absent}");
        let no_credentials = quorate(&[&["backup", "ls", &url], &flags[..]].concat()).await;
        assert!(no_credentials.expect_failure().contains("requires --s3-credentials-file"));

        let mut new = self.cluster.prepare_second(&Options::default());
        let data = new.nodes()[0].data_dir();
        let restore = ["restore", "--from", &url, "--latest", "--data-dir", data.to_str().unwrap()];
        assert_eq!(json_output(run(&restore).await)["stateHash"], last["stateHash"]);
        assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
        new.start_all();
        new.wait_ready().await;
        let key = Key::new("large");
        assert!(new.client(0).read(&key).await == self.client().read(&key).await);
    }

    async fn check_retention(&self) {
        let foreign = [
            self.key("manual.backup"),
            self.key(&format!("archive/{ANCIENT}")),
            format!("{PREFIX}/{OTHER_CLUSTER}/{ANCIENT}"),
            format!("{PREFIX}/{}0/{ANCIENT}", self.id),
            format!("staging/{}/{ANCIENT}", self.id),
        ];
        for key in &foreign {
            self.s3.put_empty(key).await;
        }
        self.proxy.set(S3Fault::DeniedDelete);
        write_credentials(&self.home, SECRET_KEY);
        let warned = wait_until("a retention warning", READY_TIMEOUT, async || {
            let report = report(self.client()).await;
            report["retentionWarning"].as_str()?.contains("AccessDenied").then_some(report)
        })
        .await;
        assert!(warned["lastFailure"].is_null(), "{warned}");
        self.assert_no_secret(&warned.to_string());
        wait_until_eq(false, || has_overdue_alarm(self.client())).await;

        self.proxy.set(S3Fault::None);
        wait_until("only the newest backup and the foreign objects", READY_TIMEOUT, async || {
            let report = report(self.client()).await;
            let newest = self.key(text(&report["lastSuccess"], "name"));
            let expected: BTreeSet<_> = foreign.iter().cloned().chain([newest]).collect();
            (self.s3.keys().await == expected && report["retentionWarning"].is_null()).then_some(())
        })
        .await;
    }

    /// Uses a second cluster, which has a key file but has not enabled encryption.
    async fn check_plaintext_is_not_uploaded(&self) {
        let mut other = self.cluster.prepare_second(&Options::default());
        other.start_all();
        other.wait_ready().await;
        other.wait_for_feature_level().await;
        other.node(0).stop().await;
        let keys = self.home.path().join("keys");
        fs::write(&keys, format!("k1 {}\n", STANDARD.encode([7; 32]))).unwrap();
        let (keys, url) = (keys.to_str().unwrap(), format!("s3://{BUCKET}"));
        let endpoint = format!("http://{}", self.s3.client.address());
        let credentials = write_credentials(&self.home, SECRET_KEY);
        let flags = [
            ("--encryption-key-file", keys),
            ("--backup-s3-endpoint", &endpoint),
            ("--backup-s3-credentials-file", &credentials),
        ];
        for (flag, value) in flags.into_iter().chain([("--backup-url", url.as_str())]) {
            other.node(0).set_flag(flag, value);
        }
        other.start_all();
        other.wait_ready().await;
        let error = backup_command(other.client(0), &["now"]).await.expect_failure();
        assert!(error.contains("not encrypted"), "{error}");
        let id = text(&cluster_status(other.client(0)).await, "clusterId").to_owned();
        assert!(!self.s3.keys().await.iter().any(|key| key.starts_with(&id)));

        admin_ok(&other, &["encryption", "rotate", "k1"]).await;
        let backup = json_output(backup_command(other.client(0), &["now", "--json"]).await);
        assert!(text(&backup, "name").ends_with("-k1.backup"), "{backup}");
        let mut verify = vec!["backup", "verify", &url, "--latest", "--json"];
        verify.extend(flags.into_iter().flat_map(|(flag, value)| [flag, value]));
        assert_eq!(json_output(quorate(&verify).await)["stateHash"], backup["stateHash"]);
    }

    fn assert_no_secret(&self, text: &str) {
        let signatures = self.proxy.state.lock().signatures.clone();
        assert!(signatures.len() > 5, "{signatures:?}");
        let fixed = [ACCESS_KEY, SECRET_KEY, "wrong-secret", "X-Amz-"];
        for secret in signatures.iter().map(String::as_str).chain(fixed) {
            let line = text.lines().find(|line| line.contains(secret));
            assert_eq!(line, None, "{secret}");
        }
    }
}

#[tokio::test]
#[ignore = "services: starts an S3 server"]
async fn config_restore_reads_backups_from_s3() {
    let s3 = SeaweedFs::start().await;
    let home = tempfile::tempdir().unwrap();
    let endpoint = format!("http://{}", s3.client.address());
    let credentials = write_credentials(&home, SECRET_KEY);
    let options = Options::default()
        .long_write_deadline()
        .with("--backup-url", url())
        .with("--backup-s3-endpoint", &endpoint)
        .with("--backup-s3-credentials-file", &credentials)
        .switch("--backup-allow-plaintext");
    let cluster = Cluster::start_standalone(&options).await;
    cluster.wait_for_feature_level().await;
    let (client, key) = (cluster.client(0), Key::new("app"));
    let target = client.publish(&key, "wanted").await.acknowledged().to_string();
    client.publish(&key, "in the backup").await.acknowledged();
    let backup = json_output(backup_command(client, &["now", "--json"]).await);
    // A config retains 100 history entries, so only the backup still has the first two versions.
    for number in 0..101 {
        client.publish(&key, &number.to_string()).await.acknowledged();
    }

    let server = format!("http://{}", client.address());
    let command = ["config", "restore", "-n", "public", "--server", &server];
    let flags = ["--s3-endpoint", &endpoint, "--s3-credentials-file", &credentials];
    let temporary = tempfile::tempdir().unwrap();
    let variables = [("TMPDIR", temporary.path().to_str().unwrap())];
    let restore = async |args: &[&str]| {
        quorate_with(&[&command[..], &flags, args].concat(), &variables, "").await
    };
    assert!(restore(&["--to", &target]).await.expect_failure().contains("history lacks"));
    assert!(restore(&["--from", &url()]).await.expect_failure().contains("add --to"));
    restore(&["--from", &url(), "--to", &target]).await.expect_success();
    assert_eq!(client.read(&key).await.as_deref(), Some("wanted"));
    restore(&["--from", text(&backup, "url")]).await.expect_success();
    assert_eq!(client.read(&key).await.as_deref(), Some("in the backup"));
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system: needs SeaweedFS"]
async fn s3_backups_survive_faults_and_restore_to_recorded_hash() {
    let mut s3_cluster = S3Cluster::start().await;
    s3_cluster.check_leader_killed_during_upload().await;
    s3_cluster.check_failures_delete_nothing().await;
    s3_cluster.check_restore().await;
    s3_cluster.check_retention().await;
    s3_cluster.check_plaintext_is_not_uploaded().await;
    for node in s3_cluster.cluster.nodes() {
        s3_cluster.assert_no_secret(&node.log());
    }
}
