//! A real S3 server that checks signatures: SeaweedFS, on a loopback address of its own.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::harness::{Client, TestResponse, free_addresses, wait_until};

pub(super) const BUCKET: &str = "backups";
pub(super) const ACCESS_KEY: &str = "AKIAOFTHISTEST";
pub(super) const SECRET_KEY: &str = "secret/of+this=test";

const START_TIMEOUT: Duration = Duration::from_secs(120);
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(600);
const PORT_FLAGS: [&str; 8] = [
    "s3.port",
    "s3.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
];

/// A running server with an empty bucket. It is killed when this is dropped.
pub(super) struct SeaweedFs {
    pub(super) client: Client,
    bucket: Bucket,
    credentials: Credentials,
    /// The addresses of [`PORT_FLAGS`].
    addresses: Vec<SocketAddr>,
    _process: Child,
    _home: TempDir,
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        // SeaweedFS has no option to move these sockets out of /tmp.
        for (flag, address) in PORT_FLAGS.iter().zip(&self.addresses) {
            if let Some(part) = flag.strip_suffix(".port.grpc") {
                drop(fs::remove_file(format!(
                    "/tmp/seaweedfs-{part}-grpc-{}.sock",
                    address.port()
                )));
            }
        }
    }
}

impl SeaweedFs {
    /// Starts the server.
    pub(super) async fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let identities = json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
            "actions": ["Admin", "Read", "Write", "List"],
        }]});
        fs::write(home.path().join("s3.json"), identities.to_string()).unwrap();
        let addresses = free_addresses(PORT_FLAGS.len());
        let (ip, log) = (addresses[0].ip(), File::create(home.path().join("log")).unwrap());
        let mut command = Command::new("weed");
        command.current_dir(home.path()).env("HOME", home.path()).env("TMPDIR", home.path());
        command.args(["server", "-dir=.", "-s3", "-s3.config=s3.json", "-master.peers=none"]);
        command.args(["-master.telemetry=false", "-s3.iam=false", "-s3.port.iceberg=0"]);
        command.args(["-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        command.args([format!("-ip={ip}"), format!("-ip.bind={ip}")]);
        let ports = PORT_FLAGS.iter().zip(&addresses);
        command.args(ports.map(|(flag, address)| format!("-{flag}={}", address.port())));
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let process = command.kill_on_drop(true).spawn().expect("weed (SeaweedFS) is installed");
        let endpoint = format!("http://{}", addresses[0]).parse().unwrap();
        let server = Self {
            client: Client::new(addresses[0]),
            bucket: Bucket::new(endpoint, UrlStyle::Path, BUCKET, "us-east-1").unwrap(),
            credentials: Credentials::new(ACCESS_KEY, SECRET_KEY),
            addresses,
            _process: process,
            _home: home,
        };
        server.create_bucket(&server.bucket).await;
        server.warm_up().await;
        server
    }

    async fn create_bucket(&self, bucket: &Bucket) {
        wait_until("a bucket in SeaweedFS", START_TIMEOUT, async || {
            let url = bucket.create_bucket(&self.credentials).sign(SIGNATURE_LIFETIME);
            matches!(self.send("PUT", &url).await?.status, 200 | 409).then_some(())
        })
        .await;
    }

    /// Waits until uploads complete without delay. A new master accepts one upload, and then holds
    /// the others until it has warmed up, which can take longer than a node's stall timeout.
    async fn warm_up(&self) {
        // An upload that times out can still complete, so it must not go to the test's bucket.
        let endpoint = format!("http://{}", self.client.address()).parse().unwrap();
        let bucket = Bucket::new(endpoint, UrlStyle::Path, "warm-up", "us-east-1").unwrap();
        self.create_bucket(&bucket).await;
        for key in ["first", "second"] {
            wait_until("an upload to SeaweedFS", START_TIMEOUT, async || {
                let url = bucket.put_object(Some(&self.credentials), key).sign(SIGNATURE_LIFETIME);
                let path = format!("{}?{}", url.path(), url.query()?);
                let headers = [("Content-Type", "text/plain")];
                let response = self.client.send_bytes("PUT", &path, &headers, key.into()).await;
                (response.ok()?.status == 200).then_some(())
            })
            .await;
        }
    }

    async fn send(&self, method: &str, url: &reqwest::Url) -> Option<TestResponse> {
        self.client.call(method, &format!("{}?{}", url.path(), url.query()?)).await.ok()
    }

    pub(super) async fn put_empty(&self, key: &str) {
        let url = self.bucket.put_object(Some(&self.credentials), key).sign(SIGNATURE_LIFETIME);
        let response = self.send("PUT", &url).await.unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
    }

    /// Returns the keys of all objects.
    pub(super) async fn keys(&self) -> BTreeSet<String> {
        let url = self.bucket.list_objects_v2(Some(&self.credentials)).sign(SIGNATURE_LIFETIME);
        let response = self.send("GET", &url).await.unwrap();
        let listing = ListObjectsV2::parse_response(response.text()).expect("a listing");
        listing.contents.into_iter().map(|object| object.key).collect()
    }
}
