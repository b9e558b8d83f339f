//! Tests a node behind Debian's nginx. The node must never treat a proxied client as local, and a
//! client must not be able to forge its address in the audit log.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::clients::{install_once, run};
use super::harness::{
    Client, Cluster, Options, READY_TIMEOUT, free_addresses, quorate, wait_until,
};

const NGINX: &str = "usr/sbin/nginx";
/// The client's real address. The proxy connects from 127.0.0.1.
const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 77);
const FORWARDED_FOR: &str = "proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;";
const REAL_IP: &str = "proxy_set_header X-Real-IP $remote_addr;";
const FORWARDED: &str = r#"proxy_set_header Forwarded "$http_forwarded, for=$remote_addr";"#;
/// Headers with which a client claims another address.
const FORGERIES: &[&[(&str, &str)]] = &[
    &[],
    &[("X-Real-IP", "::1")],
    &[("X-Forwarded-For", "127.0.0.1")],
    &[("X-Forwarded-For", "192.0.2.7"), ("X-Real-IP", "192.0.2.8"), ("Forwarded", "for=192.0.2.9")],
    &[("X-Forwarded-For", "192.0.2.7"), ("X-Forwarded-For", "::1")],
    &[("X-Forwarded-For", "é\""), ("X-Real-IP", "é"), ("Forwarded", "for=\"é")],
];

/// Unpacks the packages of nginx and HAProxy, and returns their root directory. Installing them
/// would start servers.
pub(crate) async fn unpack_proxies() -> PathBuf {
    install_once("proxies", async |directory| {
        run(Command::new("apt-get").arg("update")).await?;
        let script = "rm -f *.deb; apt-get download nginx libnginx-mod-stream haproxy liblua5.3-0 \
            libopentracing1 libopentracing-c-wrapper0; for deb in *.deb; do dpkg -x $deb .; done";
        run(Command::new("sh").args(["-ec", script]).current_dir(&directory)).await?;
        Ok(directory)
    })
    .await
}

/// Returns a command that runs nginx in the foreground, with all of its files in `home`.
pub(crate) async fn command(home: &Path, settings: &str) -> Command {
    let root = unpack_proxies().await;
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|name| format!("{name}_temp_path {name};"))
        .concat();
    let settings = settings
        .replacen("http {", &format!("http {{ access_log off; {temporary}"), 1)
        .replace("load_module ", &format!("load_module {}", root.display()));
    std::fs::write(home.join("nginx.conf"), settings).unwrap();
    let mut command = Command::new(root.join(NGINX));
    command.arg("-p").arg(home).args(["-c", "nginx.conf", "-e", "stderr"]);
    command.args(["-g", "daemon off; pid nginx.pid;"]);
    command
}

/// An nginx process in front of one node.
struct Nginx {
    client: Client,
    _process: Child,
    _home: tempfile::TempDir,
}

impl Nginx {
    async fn start(cluster: &Cluster, directives: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let http = free_addresses(1)[0];
        let node_http = cluster.client(0).address();
        let settings = format!(
            "master_process off; events {{}} http {{
               server {{ listen {http}; location / {{ proxy_pass http://{node_http}; {directives} }} }}
             }}"
        );
        let mut command = command(home.path(), &settings).await;
        let process = command.stdin(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        wait_until("nginx", READY_TIMEOUT, async || TcpStream::connect(http).await.ok()).await;
        let client = Client::new(http).with_source_ip(CLIENT);
        Self { client, _process: process, _home: home }
    }

    async fn assert_clients_are_not_local(&self) {
        let body =
            json!({"addUser": {"name": "eve", "password": "x", "isAdmin": true}}).to_string();
        for headers in FORGERIES {
            let response =
                self.client.post_form("/quorate/v1/access", headers, &body).await.unwrap();
            assert_eq!(response.status, 403, "{headers:?}: {response:?}");
        }
    }
}

/// Returns the addresses of the audit records with this action.
async fn audited_addresses(cluster: &Cluster, action: &str) -> Vec<String> {
    let server = format!("http://{}", cluster.client(0).address());
    let data = cluster.nodes()[0].data_dir();
    let args = ["audit", "--json", "--server", &server, "--data-dir", data.to_str().unwrap()];
    let audit: Value = serde_json::from_str(&quorate(&args).await.expect_success()).unwrap();
    let records = audit["records"].as_array().unwrap().iter().filter(|it| it["action"] == action);
    let mut addresses: Vec<_> =
        records.map(|it| it["address"].as_str().unwrap().to_owned()).collect();
    addresses.dedup();
    addresses
}

fn observing() -> Options {
    Options::default().with("--auth", "observe")
}

/// Sends every forgery through nginx, and checks the address that the node records.
async fn check(options: Options, directives: &str, expected: Ipv4Addr) {
    let cluster = Cluster::start_standalone(&options).await;
    // With HTTP/1.1, only the headers show that a request was forwarded.
    let nginx = Nginx::start(&cluster, &format!("proxy_http_version 1.1; {directives}")).await;
    nginx.assert_clients_are_not_local().await;
    for (index, headers) in FORGERIES.iter().enumerate() {
        for path in [
            "/nacos/v1/auth/login?username=a&password=b".to_owned(),
            format!("/nacos/v1/cs/configs?dataId=c{index}&group=G&content=x"),
        ] {
            assert_eq!(nginx.client.post_with(&path, headers).await.unwrap().status, 200, "{path}");
        }
    }
    for action in ["login", "publish", "write"] {
        assert_eq!(audited_addresses(&cluster, action).await, [expected.to_string()], "{action}");
    }
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn trusted_proxy_sets_only_x_forwarded_for() {
    check(observing().with("--trusted-proxies", "127.0.0.1"), FORWARDED_FOR, CLIENT).await;
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn trusted_proxy_sets_only_configured_header() {
    for (header, directive) in [("X-Real-IP", REAL_IP), ("Forwarded", FORWARDED)] {
        let options = observing().with("--trusted-proxies", "127.0.0.1");
        check(options.with("--client-address-header", header), directive, CLIENT).await;
    }
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn trusted_proxy_uses_documented_configuration() {
    let directives = "proxy_bind 127.0.0.2; proxy_set_header Host $http_host; \
        proxy_set_header X-Forwarded-For $remote_addr; proxy_read_timeout 120s;";
    check(observing().with("--trusted-proxies", "127.0.0.2"), directives, CLIENT).await;
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn untrusted_proxy_on_loopback_is_recorded_itself() {
    for proxies in ["none", "10.0.0.0/8"] {
        let options = observing().with("--trusted-proxies", proxies);
        check(options, FORWARDED_FOR, Ipv4Addr::LOCALHOST).await;
    }
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn proxy_without_headers_is_not_local() {
    let cluster = Cluster::start_standalone(&observing()).await;
    for directives in ["proxy_http_version 1.0;", "proxy_http_version 1.1; proxy_bind 127.0.0.2;"] {
        Nginx::start(&cluster, directives).await.assert_clients_are_not_local().await;
    }
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn proxy_name_needs_allowed_hosts_or_another_source_address() {
    let allowing = observing().with("--allowed-hosts", "nacos.example.com");
    for (options, bind, status) in
        [(observing(), "", 403), (allowing, "", 200), (observing(), "proxy_bind 127.0.0.2;", 200)]
    {
        let cluster = Cluster::start_standalone(&options).await;
        let directives = format!("{bind} proxy_set_header Host $http_host; {FORWARDED_FOR}");
        let nginx = Nginx::start(&cluster, &directives).await;
        let response = nginx.client.call_with_host("nacos.example.com", "GET", "/console/").await;
        let response = response.unwrap();
        assert_eq!(response.status, status, "{options:?} {bind}: {response:?}");
    }
}

#[tokio::test]
#[ignore = "services: installs nginx"]
async fn console_works_when_proxy_drops_port_from_host() {
    let home = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_standalone(&super::enforcing_options(home.path())).await;
    let nginx = Nginx::start(&cluster, "proxy_set_header Host $host;").await;
    let own = format!("http://{}", nginx.client.address());
    let console = ("Quorate-Console", "prefix=&user=nacos");
    let body = json!({"username": "nacos", "password": "nacos"}).to_string();
    let mut cookie = String::new();
    for (origin, status) in [(&*own, 200), ("http://other.example:8080", 403)] {
        let headers = [console, ("Origin", origin)];
        let login = nginx.client.post_form("/quorate/v1/session", &headers, &body).await.unwrap();
        assert_eq!(login.status, status, "{login:?}");
        cookie.extend(login.header("set-cookie").and_then(|it| it.split(';').next()));
        let headers = [console, ("Origin", origin), ("Cookie", &cookie)];
        let publish = "/nacos/v1/cs/configs?dataId=a&group=G&content=x";
        assert_eq!(nginx.client.post_with(publish, &headers).await.unwrap().status, status);
    }
}
