//! Service account tokens from a real kube-apiserver, which is also their OIDC issuer.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::clients::{install_once, run};
use super::harness::{
    Cluster, CommandOutput, Options, READY_TIMEOUT, free_addresses, quorate, wait_until,
};

const ADMIN_TOKEN: &str = "admin-token-of-this-test";
const START_TIMEOUT: Duration = Duration::from_secs(300);

fn fixture(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
    directory.join(name).to_str().unwrap().to_owned()
}

/// Installs kube-apiserver and etcd from conda-forge, and returns the directory of the executables.
async fn install() -> PathBuf {
    install_once("kubernetes", async |directory| {
        let (prefix, marker) = (directory.join("env"), directory.join("installed"));
        if !marker.exists() {
            let mut create = Command::new("micromamba");
            create.args(["create", "-y", "--override-channels", "-c", "conda-forge", "-p"]);
            run(create.arg(&prefix).args(["kubernetes-server", "etcd"])).await?;
            fs::write(marker, "").unwrap();
        }
        Ok(prefix.join("bin"))
    })
    .await
}

/// A kube-apiserver and its etcd, both on loopback. They are killed when this is dropped.
struct ApiServer {
    url: String,
    client: reqwest::Client,
    processes: [Child; 2],
    home: TempDir,
}

impl ApiServer {
    async fn start() -> Self {
        let bin = install().await;
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        fs::write(home.path().join("tokens"), format!("{ADMIN_TOKEN},admin,1,system:masters\n"))
            .unwrap();
        let mut generate = Command::new("openssl");
        run(generate.args(["genrsa", "-out", "sa.key", "2048"]).current_dir(&home)).await.unwrap();
        let spawn = |name: &str, flags: &[&str]| {
            let log = File::create(home.path().join(format!("{name}.log"))).unwrap();
            let mut command = Command::new(bin.join(name));
            command.args(flags).current_dir(&home).kill_on_drop(true);
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap()
        };
        let etcd = free_addresses(2);
        let (clients, peers) = (format!("http://{}", etcd[0]), format!("http://{}", etcd[1]));
        let etcd = spawn(
            "etcd",
            &[
                "--data-dir=etcd",
                &format!("--listen-client-urls={clients}"),
                &format!("--advertise-client-urls={clients}"),
                &format!("--listen-peer-urls={peers}"),
                &format!("--initial-advertise-peer-urls={peers}"),
                &format!("--initial-cluster=default={peers}"),
            ],
        );
        // The test certificate is valid for 127.0.0.2. Outgoing connections use 127.0.0.1, so they
        // cannot take the free port before the server binds it.
        let address = TcpListener::bind("127.0.0.2:0").unwrap().local_addr().unwrap();
        let url = format!("https://{address}");
        let api_server = spawn(
            "kube-apiserver",
            &[
                &format!("--etcd-servers={clients}"),
                &format!("--bind-address={}", address.ip()),
                &format!("--advertise-address={}", address.ip()),
                &format!("--secure-port={}", address.port()),
                // Disable the endpoint reconciler, which rejects a loopback advertise address.
                "--endpoint-reconciler-type=none",
                "--service-cluster-ip-range=192.0.2.0/24",
                &format!("--tls-cert-file={}", fixture("server.pem")),
                &format!("--tls-private-key-file={}", fixture("server.key")),
                "--token-auth-file=tokens",
                "--authorization-mode=RBAC",
                &format!("--service-account-issuer={url}"),
                "--service-account-key-file=sa.key",
                "--service-account-signing-key-file=sa.key",
            ],
        );
        let mut this = Self { url, client: client(), processes: [api_server, etcd], home };
        this.wait_until_ready().await;
        this
    }

    async fn wait_until_ready(&mut self) {
        let url = format!("{}/readyz", self.url);
        let ready = wait_until("kube-apiserver is ready", START_TIMEOUT, async || {
            let response = self.client.get(&url).bearer_auth(ADMIN_TOKEN).send().await;
            response.ok()?.status().is_success().then_some(())
        });
        let [api_server, etcd] = &mut self.processes;
        let log = tokio::select! {
            () = ready => return,
            _ = api_server.wait() => "kube-apiserver.log",
            _ = etcd.wait() => "etcd.log",
        };
        panic!("{log}: {}", fs::read_to_string(self.home.path().join(log)).unwrap());
    }

    /// Creates a resource and returns it.
    async fn create(&self, path: &str, resource: Value) -> Value {
        let request = self.client.post(format!("{}{path}", self.url)).bearer_auth(ADMIN_TOKEN);
        let request = request.header("content-type", "application/json").body(resource.to_string());
        let response = request.send().await.unwrap();
        let (status, body) = (response.status(), response.bytes().await.unwrap());
        assert_eq!(status, 201, "{path}: {body:?}");
        serde_json::from_slice(&body).unwrap()
    }

    /// Requests a token for a service account of the namespace `shop`, as `kubectl create token` does.
    async fn token(&self, account: &str, audience: &str) -> String {
        let path = format!("/api/v1/namespaces/shop/serviceaccounts/{account}/token");
        let created = self.create(&path, json!({"spec": {"audiences": [audience]}})).await;
        created["status"]["token"].as_str().unwrap().to_owned()
    }

    /// Lets unauthenticated clients read the discovery document and the keys.
    async fn allow_discovery(&self) {
        let group = "rbac.authorization.k8s.io";
        let binding = json!({
            "metadata": {"name": "issuer-discovery"},
            "roleRef": {"apiGroup": group, "kind": "ClusterRole",
                "name": "system:service-account-issuer-discovery"},
            "subjects": [{"apiGroup": group, "kind": "Group", "name": "system:unauthenticated"}],
        });
        self.create(&format!("/apis/{group}/v1/clusterrolebindings"), binding).await;
        let url = format!("{}/openid/v1/jwks", self.url);
        wait_until("the binding takes effect", READY_TIMEOUT, async || {
            self.client.get(&url).send().await.ok()?.status().is_success().then_some(())
        })
        .await;
    }
}

fn client() -> reqwest::Client {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(fixture("ca.pem")).unwrap()).unwrap();
    let tls = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .timeout(READY_TIMEOUT)
        .build()
        .unwrap()
}

/// Runs a command as the node's operator. The arguments are separated by spaces.
async fn run_cli(cluster: &Cluster, command: &str) -> CommandOutput {
    let server = format!("http://{}", cluster.client(0).address());
    let data = cluster.nodes()[0].data_dir();
    let mut args: Vec<_> = command.split(' ').collect();
    args.extend(["--server", &server, "--data-dir", data.to_str().unwrap()]);
    quorate(&args).await
}

#[tokio::test]
#[ignore = "services: installs and starts kube-apiserver and etcd"]
async fn service_account_token_authenticates_with_kube_apiserver_as_issuer() {
    let kubernetes = ApiServer::start().await;
    kubernetes.create("/api/v1/namespaces", json!({"metadata": {"name": "shop"}})).await;
    for name in ["orders", "other"] {
        let account = json!({"metadata": {"name": name}});
        kubernetes.create("/api/v1/namespaces/shop/serviceaccounts", account).await;
    }
    let options =
        Options::default().with("--auth", "enforce").with("--issuer-ca-file", fixture("ca.pem"));
    let cluster = Cluster::start_standalone(&options).await;
    run_cli(&cluster, "role grant orders shop:*:* rw").await.expect_success();
    let add = format!(
        "issuer add k8s --url {} --audience quorate --claim sub=system:serviceaccount:shop:orders \
         --claim kubernetes.io.namespace=shop --role orders",
        kubernetes.url
    );
    let before_binding = run_cli(&cluster, &add).await;
    run_cli(&cluster, "issuer remove k8s").await.expect_success();
    kubernetes.allow_discovery().await;
    let added = run_cli(&cluster, &add).await;

    let call = async |method: &str, token: &str, namespace: &str| {
        let path = format!("/nacos/v1/cs/configs?dataId=a&group=g&content=x&tenant={namespace}");
        let header = [("Authorization", &*format!("Bearer {token}"))];
        let response = cluster.client(0).call_with(method, &path, &header).await.unwrap();
        (response.status, response.text().to_owned())
    };
    let token = kubernetes.token("orders", "quorate").await;
    assert_eq!(call("POST", &token, "shop").await, (200, "true".to_owned()));
    assert_eq!(call("GET", &token, "shop").await, (200, "x".to_owned()));
    assert_eq!(call("GET", &token, "billing").await.0, 403);
    for (account, audience, message) in
        [("other", "quorate", "no role mapping"), ("orders", "vault", "wrong audience")]
    {
        let (status, text) = call("GET", &kubernetes.token(account, audience).await, "shop").await;
        assert!(status == 403 && text.contains(message), "{account} {audience}: {status} {text}");
    }
    assert!(before_binding.stderr.contains("403 Forbidden"), "{before_binding:?}");
    assert!(added.success && added.stderr.is_empty(), "{added:?}");
}
