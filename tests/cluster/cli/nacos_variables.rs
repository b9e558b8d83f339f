//! Warnings about the variables of a Nacos container. `deploy/check.sh` covers its volume.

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
