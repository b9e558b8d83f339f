//! Warnings and errors about the variables of a Nacos container. `deploy/check.sh` covers its volume.

use crate::auth::fixture::config_path;
use crate::harness::{Cluster, Options, READY_TIMEOUT, wait_until};

#[tokio::test]
async fn nacos_variables_are_named_but_neither_applied_nor_disclosed() {
    let variables = [
        ("MODE", "standalone", Some("QUORATE_PEERS")),
        ("NACOS_AUTH_ENABLE", "true", Some("QUORATE_AUTH")),
        ("NACOS_AUTH_TOKEN", "Blue-Harbor", Some("QUORATE_TOKEN_KEY_FILE")),
        ("MYSQL_SERVICE_PASSWORD", "Blue-Harbor", Some("quorate migrate")),
        ("NACOS_CONFIG_RETENTION_DAYS", "7", Some("QUORATE_HISTORY_KEEP")),
        ("nacos.server.contextPath", "/", Some("QUORATE_CONTEXT_PATH")),
        ("SPRING_SQL_INIT_PLATFORM", "mysql", Some("quorate migrate")),
        ("NACOS_DEBUG", "y", Some("no equivalent")),
        ("NACOS_SERVICE_HOST", "127.0.0.1", None),
        ("NACOS_PORT", "tcp://127.0.0.1:8848", None),
        ("_", "/quorate", None),
    ];
    let mut wrapper = vec!["env".to_owned()];
    wrapper.extend(variables.map(|(name, value, _)| format!("{name}={value}")));
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    cluster.node(0).set_wrapper(wrapper);
    cluster.node(0).start();
    cluster.wait_ready().await;
    let node = &cluster.nodes()[0];
    wait_until("the startup log", READY_TIMEOUT, async || node.log().find("server listening"))
        .await;

    let log = node.log();
    for (name, _, hint) in variables {
        let warning = log.lines().find(|line| line.contains(&format!("variable={name} ")));
        match hint {
            Some(hint) => assert!(warning.is_some_and(|it| it.contains(hint)), "{name}: {log}"),
            None => assert_eq!(warning, None),
        }
    }
    assert!(!log.contains("Harbor"), "{log}");
    assert_eq!(cluster.client(0).get_path(&config_path("dev", "a")).await.unwrap().status, 404);
}

/// Returns options with the flag of the image's command. The harness's addresses take precedence.
fn in_image() -> Options {
    Options::default().switch("--listen-all")
}

#[tokio::test]
async fn nacos_member_list_prevents_separate_cluster() {
    for (name, members) in [
        ("NACOS_SERVERS", "127.0.0.1:1 127.0.0.1:2"),
        ("MEMBER_LIST", "127.0.0.1:1?raft_port=3,127.0.0.1:2"),
    ] {
        let mut cluster = Cluster::prepare_standalone(&in_image().env(name, members)).await;
        // A supervisor's second attempt must fail like the first.
        for attempt in 1..=2 {
            cluster.start_all();
            assert!(!cluster.node(0).wait_exit(READY_TIMEOUT).await.success());
            let log = cluster.nodes()[0].log();
            assert!(
                log.matches(&format!("{name} lists several nodes")).count() >= attempt,
                "{log}"
            );
            assert!(log.contains("set QUORATE_PEERS"), "{log}");
        }
        assert!(!cluster.nodes()[0].data_dir().exists());
    }
}

#[tokio::test]
async fn nacos_member_list_is_ignored_where_it_cannot_split_cluster() {
    const SEVERAL: &str = "127.0.0.1:1 127.0.0.1:2";
    for options in [
        in_image().env("NACOS_SERVERS", "127.0.0.1:1 "),
        in_image().env("NACOS_SERVERS", SEVERAL).env("MODE", "standalone"),
    ] {
        Cluster::start_standalone(&options).await;
    }
    let with_peers = in_image().env("NACOS_SERVERS", SEVERAL);
    Cluster::start_with(1, &with_peers).await;

    // The node first starts outside the image, and then has a data directory.
    let mut cluster =
        Cluster::start_standalone(&Options::default().env("NACOS_SERVERS", SEVERAL)).await;
    cluster.node(0).kill();
    cluster.node(0).set_wrapper(vec!["env".to_owned(), "QUORATE_LISTEN_ALL=true".to_owned()]);
    cluster.start_all();
    cluster.wait_ready().await;
}
