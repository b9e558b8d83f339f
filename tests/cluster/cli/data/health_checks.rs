//! Health checkers and the protection threshold, as operators set them and clients see them.

use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::Cli;
use crate::harness::{Cluster, READY_TIMEOUT, wait_until};

/// Responds after more than the default timeout: with 204 if a header is present, otherwise with 200.
async fn serve_slowly(listener: TcpListener) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let (mut lines, mut status) = (BufReader::new(&mut stream).lines(), 200);
        while let Some(line) = lines.next_line().await.ok().flatten().filter(|it| !it.is_empty()) {
            if line == "referer: http://app:80" {
                status = 204;
            }
        }
        tokio::time::sleep(Duration::from_millis(600)).await;
        drop(stream.write_all(format!("HTTP/1.1 {status} OK\r\n\r\n").as_bytes()).await);
    }
}

#[tokio::test]
async fn checker_status_headers_and_timeout_take_effect() {
    let cluster = Cluster::start(1).await;
    cluster.wait_for_feature_level().await;
    let (cli, client) = (Cli::new(&cluster), cluster.client(0));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    cli.ok(&format!("service register app {}", listener.local_addr().unwrap())).await;
    let switch = "/nacos/v1/ns/operator/switches?entry=healthCheckTimes&value=1";
    assert_eq!(client.call("PUT", switch).await.unwrap().status, 200);
    for route in
        ["/nacos/v1/ns/cluster", "/nacos/v3/admin/ns/cluster", "/v3/console/ns/service/cluster"]
    {
        let checker = utf8_percent_encode(r#"{"type":"HTTP","method":"HEAD"}"#, NON_ALPHANUMERIC);
        let cluster = "serviceName=app&clusterName=DEFAULT&checkPort=80&useInstancePort4Check=true";
        let path = format!("{route}?{cluster}&healthChecker={checker}");
        let response = client.call("PUT", &path).await.unwrap();
        assert!(response.status == 400 && response.text().contains("method"), "{response:?}");
    }
    let checks = async {
        for (headers, is_rejected) in [("", true), ("Referer:http://app:80", false)] {
            let fields = r#""type":"HTTP","expectedResponseCode":204,"timeoutMs":10000"#;
            cli.ok(&format!(
                r#"service update app --health-checker {{{fields},"headers":"{headers}"}}"#
            ))
            .await;
            wait_until("the check's result", READY_TIMEOUT, async || {
                let table = cli.ok("service get app").await;
                (table.contains("unexpected HTTP status 200") == is_rejected).then_some(())
            })
            .await;
        }
        assert_eq!(cli.json("service get app").await[0]["isHealthy"], true);
    };
    tokio::select! {
        () = checks => {}
        () = serve_slowly(listener) => panic!("the endpoint stopped"),
    }
}

#[tokio::test]
async fn negative_threshold_turns_protection_off() {
    let cluster = Cluster::start(1).await;
    cluster.wait_for_feature_level().await;
    let cli = Cli::new(&cluster);
    let call = async |method, path: &str| {
        let path = format!("/nacos/v1/ns/{path}&serviceName=app");
        let response = cluster.client(0).call(method, &path).await.unwrap();
        assert_eq!(response.status, 200, "{path}: {response:?}");
        serde_json::from_str::<Value>(response.text()).unwrap_or_default()
    };
    // The instances send no heartbeats, and must not expire.
    call("PUT", "operator/switches?entry=healthCheckEnabled&value=false").await;
    call("POST", "instance?ip=127.0.0.1&port=1&clusterName=east&healthy=false").await;
    call("POST", "instance?ip=127.0.0.1&port=2&clusterName=west").await;
    call("PUT", "service?protectThreshold=0&metadata=team%3Dblue").await;
    for (threshold, is_served) in [("0", true), ("-1", false), ("0.5", true), ("-0.1", false)] {
        cli.ok(&format!("service update app --protect-threshold {threshold}")).await;
        wait_until("the client's list", READY_TIMEOUT, async || {
            let list = call("GET", "instance/list?clusters=east").await;
            (list["hosts"][0]["healthy"] == is_served).then_some(())
        })
        .await;
        let table = cli.ok("service get app").await;
        assert_eq!(table.contains("(still served)"), is_served, "{threshold}: {table}");
    }
    assert_eq!(call("GET", "service?namespaceId=public").await["metadata"]["team"], "blue");
}
