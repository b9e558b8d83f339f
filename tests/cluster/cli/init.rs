//! `quorate init`: the cluster that starts from its files, and reruns.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::harness::{CommandOutput, InitCluster, READY_TIMEOUT, quorate, wait_until};

const NODES: &str = "node-1 node-2 node-3";

fn certificate(path: &Path) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(path).unwrap()
}

fn roots(directory: &Path) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate(&directory.join("ca.pem"))).unwrap();
    Arc::new(roots)
}

/// Returns the certificate that a node presents, if it is valid for `localhost`.
async fn served_certificate(
    directory: &Path,
    address: SocketAddr,
) -> Option<CertificateDer<'static>> {
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots(directory))
        .with_no_client_auth();
    let stream = TcpStream::connect(address).await.ok()?;
    let name = ServerName::try_from("localhost").unwrap();
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.ok()?;
    Some(stream.get_ref().1.peer_certificates()?.first()?.clone().into_owned())
}

#[tokio::test]
async fn cluster_starts_secured_renews_and_grows() {
    let mut cluster = InitCluster::start().await;
    cluster.cli_with_input(&["config", "publish", "a.txt"], "hello").await.expect_success();
    let ca = cluster.directory().join("ca.pem").display().to_string();
    let anonymous = ["config", "get", "a.txt", "--server", &cluster.url(1), "--ca-file", &ca];
    let error = quorate(&anonymous).await.expect_failure();
    assert!(error.contains("authentication required"), "{error}");

    let path = cluster.node_directory(0).join("server.pem");
    let first = certificate(&path);
    let served = served_certificate(&cluster.directory(), cluster.addresses[0]).await;
    assert_eq!(served.as_ref(), Some(&first));
    cluster.init(&["--renew"]).await;
    let renewed = certificate(&path);
    assert_ne!(renewed, first);

    let output = cluster.init(&["--add", &cluster.addresses[3].to_string()]).await;
    assert_eq!(output.matches("quorate serve --config '").count(), 1, "{output}");
    assert!(output.contains("no new settings and no restart"), "{output}");
    cluster.start_next();
    cluster.wait_voter(3).await;
    let password = fs::read_to_string(cluster.directory().join("first-password")).unwrap();
    let added = cluster.url(3);
    cluster
        .cli_with_input(&["login", "nacos", "--server", &added], &password)
        .await
        .expect_success();
    let output = cluster.cli(&["config", "get", "a.txt", "--server", &added]).await;
    assert_eq!(output.expect_success().trim(), "hello");

    wait_until("the renewed certificate", READY_TIMEOUT, async || {
        let served = served_certificate(&cluster.directory(), cluster.addresses[0]).await;
        served.filter(|it| *it == renewed)
    })
    .await;
}

/// The directory of a cluster whose nodes are never started.
struct Files(TempDir);

impl Files {
    fn empty() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    async fn new(line: &str) -> Self {
        let files = Self::empty();
        files.init(line).await.expect_success();
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("cluster").join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    async fn init(&self, line: &str) -> CommandOutput {
        let directory = self.0.path().join("cluster");
        let mut args = vec!["init", "--dir", directory.to_str().unwrap()];
        args.extend(line.split_whitespace());
        quorate(&args).await
    }

    /// Returns the content of each file, by its relative path.
    fn contents(&self) -> BTreeMap<String, String> {
        let mut contents = BTreeMap::new();
        let mut directories = vec![String::new()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(self.path(&directory)).unwrap() {
                let name = format!("{directory}{}", entry.unwrap().file_name().display());
                if self.path(&name).is_dir() {
                    directories.push(format!("{name}/"));
                } else {
                    contents.insert(name.clone(), self.text(&name));
                }
            }
        }
        contents
    }

    /// Runs the command, and returns the files that it has changed or created.
    async fn changed_by(&self, line: &str) -> Vec<String> {
        let before = self.contents();
        self.init(line).await.expect_success();
        let mut after = self.contents();
        after.retain(|name, content| before.get(name) != Some(&*content));
        after.into_keys().collect()
    }

    async fn expect_refusal(&self, line: &str, cause: &str) {
        let before = self.contents();
        let error = self.init(line).await.expect_failure();
        assert!(error.contains(cause), "{line}: {error}");
        assert!(self.contents() == before, "{line} changed a file");
    }

    /// Returns whether a client whose clock is an hour behind accepts a certificate for this name.
    fn identifies_server(&self, file: &str, name: &str) -> bool {
        let roots = roots(&self.path(""));
        let verifier =
            WebPkiServerVerifier::builder_with_provider(roots, default_provider().into());
        let verifier = verifier.build().unwrap();
        let name = ServerName::try_from(name).unwrap();
        let time =
            UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs() - 3600));
        verifier.verify_server_cert(&certificate(&self.path(file)), &[], &name, &[], time).is_ok()
    }

    fn identifies_client(&self, file: &str) -> bool {
        let roots = roots(&self.path(""));
        let verifier =
            WebPkiClientVerifier::builder_with_provider(roots, default_provider().into());
        let verifier = verifier.build().unwrap();
        verifier.verify_client_cert(&certificate(&self.path(file)), &[], UnixTime::now()).is_ok()
    }
}

#[tokio::test]
async fn first_run_keeps_secrets_private_and_limits_each_certificate() {
    let files = Files::empty();
    let output = files.init("Node-1 node-2,2001:db8::3 --name LB:443").await.expect_success();
    for expected in ["node-1/* /etc/quorate/", "2001_db8__3 '[2001:db8::3]:'", "quorate login"] {
        assert!(output.contains(expected), "{output}");
    }
    let mode = |name: &str| files.path(name).metadata().unwrap().mode() & 0o777;
    assert_eq!([mode(""), mode("node-1")], [0o700, 0o700]);
    for (name, content) in files.contents() {
        if [".key", "cluster-secret", "first-password"].iter().any(|it| name.ends_with(it)) {
            assert_eq!(mode(&name), 0o600, "{name}");
            assert!(!output.contains(&content), "{name} is printed");
        }
        assert_eq!(content == files.text("ca.key"), name == "ca.key");
    }
    assert!(files.text(".gitignore").lines().any(|line| line == "*"));
    assert!(files.text("node-1/quorate.toml").contains("\ntls = \"required\"\n"));

    for name in ["node-1", "localhost", "127.0.0.1", "lb"] {
        assert!(files.identifies_server("node-1/server.pem", name), "{name}");
        assert!(!files.identifies_server("client.pem", name), "{name}");
    }
    assert!(files.identifies_server("2001_db8__3/server.pem", "2001:db8::3"));
    assert!(!files.identifies_server("node-1/server.pem", "node-2"));
    assert!(files.identifies_client("client.pem") && !files.identifies_client("node-1/server.pem"));
    assert!(files.changed_by("").await.is_empty());
}

#[tokio::test]
async fn rerun_changes_only_what_it_is_asked_to() {
    let files = Files::new("node-1 node-2 --name lb").await;
    let edited = files.text("node-1/quorate.toml") + "history_versions = 5\n";
    fs::write(files.path("node-1/quorate.toml"), edited).unwrap();
    assert!(files.changed_by("node-2 node-1").await.is_empty());
    let changed = files.changed_by("--renew").await;
    assert_eq!(changed, ["client.pem", "node-1/server.pem", "node-2/server.pem"]);
    let changed = files.changed_by("--name *.example.com").await;
    assert_eq!(changed, ["init.toml", "node-1/server.pem", "node-2/server.pem"]);
    let output = files.init("node-1 node-2 --renew").await.expect_success();
    assert!(output.contains("node-1/server.* ") && !output.contains("node-1/* "), "{output}");

    let mut changed = files.changed_by("--add node-3").await;
    changed.retain(|name| !name.starts_with("node-3/"));
    assert_eq!(changed, ["init.toml"]);
    assert!(files.changed_by("--add node-3").await.is_empty());
    assert!(files.text("node-3/quorate.toml").contains("\njoin_only = true\n"));
    assert!(!files.path("node-3/first-password").exists());
    for file in ["node-1/server.pem", "node-3/server.pem"] {
        assert!(["lb", "a.example.com"].iter().all(|name| files.identifies_server(file, name)));
    }

    // An initial node keeps the list of peers that the other initial nodes have.
    let settings = files.text("node-2/quorate.toml");
    fs::remove_dir_all(files.path("node-2")).unwrap();
    assert!(files.changed_by("").await.iter().all(|name| name.starts_with("node-2/")));
    assert_eq!(files.text("node-2/quorate.toml"), settings);
}

#[tokio::test]
async fn rerun_refuses_missing_and_mismatched_files() {
    let files = Files::new(NODES).await;
    let other = Files::new(NODES).await;
    for (name, if_missing, if_foreign) in [
        ("cluster-secret", "cluster-secret is missing", "node-1/cluster-secret differs from"),
        ("first-password", "first-password is missing", "node-1/first-password differs from"),
        ("ca.key", "ca.key is missing", "does not match the key"),
        ("ca.pem", "ca.pem is missing", "does not match the key"),
    ] {
        let content = files.text(name);
        fs::remove_file(files.path(name)).unwrap();
        files.expect_refusal(NODES, if_missing).await;
        fs::write(files.path(name), other.text(name)).unwrap();
        files.expect_refusal("--add node-4", if_foreign).await;
        fs::write(files.path(name), content).unwrap();
    }
    files.expect_refusal("node-1 node-2 node3", "pass --add node3").await;
    files.expect_refusal("--add node-1", "one of the initial nodes").await;
    files.expect_refusal("--add client.pem", "one of the cluster's files").await;
    fs::write(files.path("node-3/server.pem"), other.text("node-3/server.pem")).unwrap();
    files.expect_refusal("--renew", "another CA has issued it").await;
    fs::remove_file(files.path("init.toml")).unwrap();
    files.expect_refusal(NODES, "but no init.toml").await;
}

#[tokio::test]
async fn interrupted_run_is_completed() {
    let complete = Files::new("node-1").await;
    let order = [
        ".gitignore",
        "cluster-secret",
        "first-password",
        "ca.key",
        "ca.pem",
        "init.toml",
        "client.key",
        "client.pem",
        "node-1/cluster-secret",
        "node-1/first-password",
        "node-1/ca.pem",
        "node-1/server.key",
        "node-1/server.pem",
        "node-1/quorate.toml",
    ];
    for count in 0..order.len() {
        let files = Files::empty();
        for (position, name) in order[..=count].iter().enumerate() {
            let mut path = files.path(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            if position == count {
                path.set_extension("new");
            }
            fs::write(path, complete.text(name)).unwrap();
        }
        let mut missing = order[count..].to_vec();
        missing.sort_unstable();
        assert_eq!(files.changed_by("node-1").await, missing);
        assert!(files.contents().keys().eq(complete.contents().keys()), "{count}");
        assert!(files.identifies_server("node-1/server.pem", "node-1"), "{count}");
    }
}

#[tokio::test]
async fn first_run_writes_nothing_for_a_mistake() {
    let files = Files::empty();
    for (line, cause) in [
        ("", "name the nodes"),
        ("--renew", "existing cluster"),
        ("--add node-4", "existing cluster"),
        ("node-1 NODE-1", "listed twice"),
        ("./cluster node-1", "is a path"),
        ("node-1 --name https://lb", "is a URL"),
    ] {
        let error = files.init(line).await.expect_failure();
        assert!(error.contains(cause) && !files.path("").exists(), "{line}: {error}");
    }
    fs::create_dir(files.path("")).unwrap();
    fs::write(files.path(".gitignore"), "target\n").unwrap();
    files.expect_refusal(NODES, "contains .gitignore").await;
    fs::remove_file(files.path(".gitignore")).unwrap();
    fs::write(files.path("cluster-secret"), "short").unwrap();
    files.expect_refusal(NODES, "16").await;

    fs::write(files.path("cluster-secret"), "the operator's own secret\n").unwrap();
    files.init(NODES).await.expect_success();
    assert_eq!(files.text("node-2/cluster-secret"), "the operator's own secret\n");
}
