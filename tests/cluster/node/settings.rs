//! Node settings: all errors are reported together before any socket opens, and flags override the
//! environment and the file.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use crate::harness::{
    Client, Cluster, Key, Options, QUORATE, READY_TIMEOUT, free_addresses, wait_until, within,
};

/// Runs `quorate serve` with invalid settings, and returns its stderr.
async fn startup_error(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let data = directory.path().join("data");
    let output = Command::new(QUORATE)
        .arg("serve")
        .arg("--data-dir")
        .arg(&data)
        .args(arguments)
        .envs(variables.iter().copied())
        .current_dir(directory.path())
        .kill_on_drop(true)
        .output();
    let output = within("the end of the process", Duration::from_secs(10), output).await.unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success(), "served with {arguments:?}");
    assert!(!data.join("ports.json").exists(), "a socket was opened");
    stderr
}

/// Asserts that startup fails with an error that contains every string in `expected`.
async fn assert_startup_error(arguments: &[&str], expected: &[&str]) {
    let stderr = startup_error(arguments, &[]).await;
    for name in expected {
        assert!(stderr.contains(name), "{arguments:?}: no {name} in:\n{stderr}");
    }
}

#[tokio::test]
async fn all_settings_errors_are_reported_together() {
    assert_startup_error(
        &[
            "--http-listen",
            "nonsense",
            "--peer-listen",
            "127.0.0.1:99999",
            "--cluster-secret-file",
            "no/such/file",
            "--peers",
            "127.0.0.1:1,nonsense-without-port,127.0.0.1:1",
        ],
        &["http-listen", "peer-listen", "cluster-secret-file", "peers"],
    )
    .await;
}

#[tokio::test]
async fn startup_rejects_unusable_settings() {
    // The default gRPC port is the HTTP port plus 1000, which would be 66000.
    assert_startup_error(&["--http-listen", "127.0.0.1:65000"], &["grpc"]).await;
    // The default peer port is the HTTP port minus 1000, which would be -500.
    assert_startup_error(&["--http-listen", "127.0.0.1:500"], &["peer"]).await;
    // A non-loopback peer port requires a cluster secret.
    let open = ["--http-listen", "0.0.0.0:0", "--grpc-listen", "0.0.0.0:0"];
    let peer = ["--peer-listen", "0.0.0.0:17848", "--advertise", "127.0.0.1"];
    assert_startup_error(&[open, peer].concat(), &["cluster-secret-file"]).await;
    // A wildcard peer address requires `--advertise`.
    assert_startup_error(
        &[&open[..], &["--peer-listen", "0.0.0.0:17848"]].concat(),
        &["advertise"],
    )
    .await;
    // A token key from the Nacos documentation is rejected, because anyone could use it to forge a
    // token for any user.
    // Check 9 in tests/cluster/README.md.
    let home = tempfile::tempdir().unwrap();
    let key = home.path().join("key");
    for (text, reason) in [
        ("VGhpc0lzTXlDdXN0b21TZWNyZXRLZXkwMTIzNDU2Nzg=", "publicly known"),
        ("c2hvcnQ=", "at least 32"),
    ] {
        std::fs::write(&key, text).unwrap();
        assert_startup_error(
            &["--token-key-file", key.to_str().unwrap()],
            &["--token-key-file", reason],
        )
        .await;
    }
    // Startup fails if `--peers` does not include this node's own address.
    let ports = ["--http-listen", "127.0.0.1:18848", "--peer-listen", "127.0.0.1:17848"];
    assert_startup_error(
        &[&ports[..], &["--peers", "127.0.0.1:1,127.0.0.1:2"]].concat(),
        &["peers"],
    )
    .await;
}

#[tokio::test]
async fn settings_file_rejects_unknown_key() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let file = directory.path().join("quorate.toml");
    std::fs::write(&file, "http_listen = \"127.0.0.1:0\"\nhtpp_listen = \"typo\"\n").unwrap();
    assert_startup_error(&["--config", file.to_str().unwrap()], &["htpp_listen"]).await;
    assert_startup_error(&["--config", "no/such/file.toml"], &["no/such/file.toml"]).await;
}

#[tokio::test]
async fn removed_variable_prevents_startup() {
    let arguments = ["--http-listen", "127.0.0.1:0"];
    let stderr = startup_error(&arguments, &[("QUORATE_ELECTION_MIN", "500ms")]).await;
    let expected = "QUORATE_ELECTION_MIN: this variable was removed; rename it to \
                    QUORATE_RAFT_ELECTION_MIN";
    assert!(stderr.contains(expected), "{stderr}");
}

#[tokio::test]
async fn misspelled_variable_prevents_startup() {
    let variables = [
        ("QUORATE_ENCRYPTION_KEYFILE", "keys"),
        ("QUORATE_PEER", "127.0.0.1:1"),
        ("QUORATE_AUTH_MODE", "enforce"),
        ("QUORATE_AUTH_ENABLED", "true"),
        ("QUORATE_ENCRYPTION_KEY", "key"),
    ];
    let stderr = startup_error(&["--http-listen", "127.0.0.1:0"], &variables).await;
    for expected in [
        "QUORATE_ENCRYPTION_KEYFILE: unknown variable; rename it to QUORATE_ENCRYPTION_KEY_FILE",
        "QUORATE_PEER: unknown variable; rename it to QUORATE_PEERS",
        "QUORATE_AUTH_MODE: unknown variable; rename it to QUORATE_AUTH,",
        "QUORATE_AUTH_ENABLED: unknown variable; rename it to QUORATE_AUTH,",
        "QUORATE_ENCRYPTION_KEY: unknown variable; set QUORATE_ENCRYPTION_KEY_FILE to the path",
    ] {
        assert!(stderr.contains(expected), "{stderr}");
    }
}

#[tokio::test]
async fn unknown_or_empty_removed_variable_only_warns() {
    let options = Options::default()
        // The harness sets the intended setting with a flag.
        .env("QUORATE_HTTP_LISTN", "x")
        .env("QUORATE_HEARTBEAT", "")
        .env("QUORATE_BACKUP_URI", "")
        .env("QUORATE_LOG_LEVEL", "debug")
        .env("QUORATE_OF_A_LATER_RELEASE", "x")
        .env("QUORATE_PORT", "tcp://127.0.0.1:8848")
        // Kubernetes and Docker set these for a service that is named quorate-auth.
        .env("QUORATE_AUTH_PORT", "tcp://127.0.0.1:8848")
        .env("QUORATE_AUTH_PORT_8848_TCP_ADDR", "127.0.0.1")
        .env("QUORATE_AUTH_SERVICE_HOST", "127.0.0.1")
        .env("QUORATE_AUTH_NAME", "/node/quorate-auth")
        .env("QUORATE_AUTH_ENV_MODE", "x")
        .env("QUORATE_TOKEN_FILE", "token");
    let cluster = Cluster::start_standalone(&options).await;
    for hint in ["did you mean QUORATE_HTTP_LISTEN?", "did you mean QUORATE_RAFT_HEARTBEAT?"] {
        wait_until(hint, READY_TIMEOUT, async || cluster.nodes()[0].log().find(hint)).await;
    }
}

#[tokio::test]
async fn flag_overrides_environment_and_environment_overrides_file() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let addresses = free_addresses(7);
    let file = directory.path().join("quorate.toml");
    let text = format!(
        "http_listen = \"{}\"\ngrpc_listen = \"{}\"\npeer_listen = \"{}\"\n",
        addresses[0], addresses[1], addresses[2]
    );
    std::fs::write(&file, text).unwrap();
    let mut child = Command::new(QUORATE)
        .arg("serve")
        .arg("--config")
        .arg(&file)
        .arg("--data-dir")
        .arg(directory.path().join("data"))
        .args(["--http-listen", &addresses[3].to_string()])
        .env("QUORATE_HTTP_LISTEN", addresses[4].to_string())
        .env("QUORATE_GRPC_LISTEN", addresses[5].to_string())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let client = Client::new(addresses[3]);
    wait_until("readiness", READY_TIMEOUT, async || client.is_ready().await.then_some(())).await;
    let path = directory.path().join("data/ports.json");
    let ports = wait_until("the ports", READY_TIMEOUT, async || std::fs::read(&path).ok()).await;
    let ports: serde_json::Value = serde_json::from_slice(&ports).unwrap();
    assert_eq!(ports["http"], addresses[3].port());
    assert_eq!(ports["grpc"], addresses[5].port());
    assert_eq!(ports["peer"], addresses[2].port());
    child.kill().await.unwrap();
}

/// Setting only the HTTP address is enough, and the peer port stays on loopback.
#[tokio::test]
async fn standalone_node_keeps_peer_port_on_loopback() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let data = directory.path().join("data");
    let mut child = Command::new(QUORATE)
        .args(["serve", "--http-listen", "0.0.0.0:0", "--data-dir"])
        .arg(&data)
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let ports = wait_until("the ports", READY_TIMEOUT, async || {
        std::fs::read(data.join("ports.json")).ok()
    });
    let ports: serde_json::Value = serde_json::from_slice(&ports.await).unwrap();
    let http = SocketAddr::from((Ipv4Addr::LOCALHOST, port(&ports["http"])));
    wait_until("readiness", READY_TIMEOUT, async || {
        Client::new(http).is_ready().await.then_some(())
    })
    .await;
    // `/proc/net/tcp` shows each IP address as one native-endian number. State 0A is LISTEN.
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    for (name, ip) in [
        ("http", Ipv4Addr::UNSPECIFIED),
        ("grpc", Ipv4Addr::UNSPECIFIED),
        ("peer", Ipv4Addr::LOCALHOST),
    ] {
        let ip = u32::from_ne_bytes(ip.octets());
        let socket = format!(" {ip:08X}:{:04X} 00000000:0000 0A", port(&ports[name]));
        assert!(sockets.contains(&socket), "{name}: no{socket} in\n{sockets}");
    }
    child.kill().await.unwrap();
}

fn port(value: &serde_json::Value) -> u16 {
    value.as_u64().unwrap().try_into().unwrap()
}

#[tokio::test]
async fn invalid_log_level_warns_without_blocking_startup() {
    let cluster = Cluster::start_standalone(&Options::default().with("--log", "warning")).await;
    let log = cluster.nodes()[0].log();
    assert!(
        log.contains("has no valid level")
            && log.contains(r#"log="warning""#)
            && log.contains(" INFO "),
        "{log}"
    );
}

#[tokio::test]
async fn request_log_is_toggled_at_runtime() {
    // A global log level does not enable per-request logs.
    let cluster = Cluster::start_standalone(&Options::default().with("--log", "info")).await;
    let (client, node) = (cluster.client(0), &cluster.nodes()[0]);
    let lines =
        || ["config-client-request: ", "config-trace: "].map(|it| node.log().matches(it).count());
    // A request's log lines are written before its response.
    for (level, want) in [(None, 0), (Some("INFO"), 1), (Some("OFF"), 1)] {
        if let Some(level) = level {
            let path = "/nacos/v1/cs/ops/log?logName=config-client-request&logLevel=";
            let set = client.call("PUT", &format!("{path}{level}")).await.unwrap();
            assert_eq!((set.status, set.text()), (200, "200"));
        }
        client.publish(&Key::new("logged"), "x").await.acknowledged();
        assert_eq!(lines(), [want, 0], "{level:?}");
    }
}

#[tokio::test]
async fn chinese_data_id_is_accepted_only_without_param_check() {
    // The data ID is 订单.yaml.
    let query = "dataId=%E8%AE%A2%E5%8D%95.yaml&group=DEFAULT_GROUP";
    let publish = format!("/nacos/v1/cs/configs?{query}&content=a");
    let strict = Cluster::start_standalone(&Options::default()).await;
    assert_eq!(strict.client(0).call("POST", &publish).await.unwrap().status, 400);

    let relaxed =
        Cluster::start_standalone(&Options::default().switch("--param-check=false")).await;
    let client = relaxed.client(0);
    assert_eq!(client.call("POST", &publish).await.unwrap().text(), "true");
    let read = client.get_path(&format!("/nacos/v1/cs/configs?{query}")).await.unwrap();
    assert_eq!((read.status, read.text()), (200, "a"));
    let server = format!("http://{}", client.address());
    let get = crate::harness::quorate(&["config", "get", "订单.yaml", "--server", &server]).await;
    assert_eq!(get.expect_success(), "a");
    let with_slash = "/nacos/v1/cs/configs?dataId=..%2Fa&group=DEFAULT_GROUP&content=a";
    assert_eq!(client.call("POST", with_slash).await.unwrap().status, 400);
}
