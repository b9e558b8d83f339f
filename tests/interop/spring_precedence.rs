//! Real Spring applications have the precedence that docs/getting-started/everyday.md describes,
//! select the YAML documents that it names, and respell the same decimals.

use std::net::Ipv4Addr;

use super::clients::compile;
use super::harness::{Cluster, Key};
use super::spring::SpringApp;

/// Every config has this content. `SpringApp` sets the discovery address to 127.0.0.1 with a
/// command-line argument.
const COMMON: &str = "\
spring.cloud.nacos.discovery.ip: 127.0.0.2
decimals: {a: 0.0009, b: 0.001, c: 9999999.5, d: 10000000.0, quoted: '0.0009'}
---
spring.config.activate.on-profile: prod
document: prod
---
spring.config.activate.on-profile: test
document: test
";
const DECIMALS: &str = "${decimals.a} ${decimals.b} ${decimals.c} ${decimals.d} ${decimals.quoted}";
const RESPELLED: &str = "9.0E-4 0.001 9999999.5 1.0E7 0.0009";

/// Starts an application with the profile `prod` and the local file `file`, and checks that each of
/// `configs` overrides the one before it, and that the first overrides the local file. `expected`
/// has the discovery address and the YAML document that the application uses.
async fn check(class_path: &str, file: &str, settings: &str, configs: &[&str], expected: &str) {
    let cluster = Cluster::start(1).await;
    let mut winners = String::new();
    for (at, name) in configs.iter().enumerate() {
        // Each config shares one key with the previous source, and one with the next.
        let content = format!("key{at}: {name}\nkey{}: {name}\n{COMMON}", at + 1);
        let key = Key { data_id: (*name).to_owned(), group: "DEFAULT_GROUP".to_owned() };
        cluster.client(0).publish(&key, &content).await.acknowledged();
        winners += &format!("${{key{at}}} ");
    }
    let server = cluster.client(0).address();
    let properties = format!(
        "spring.application.name=orders
         spring.profiles.active=prod
         spring.cloud.nacos.config.server-addr={server}
         spring.cloud.nacos.discovery.server-addr={server}
         {settings}
         key0=local
         greeting={winners}${{spring.cloud.nacos.discovery.ip}} ${{document}} {DECIMALS}"
    );
    let app = SpringApp::launch(class_path, Ipv4Addr::LOCALHOST, file, &properties).await;
    // The application appends `limits.max`, which is not set.
    app.wait_for_greeting(&format!("{} {expected} {RESPELLED} 0", configs.join(" "))).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_import_prefers_arguments_then_later_imports() {
    let class_path = compile("spring", "spring", &[]).await;
    let settings = "spring.config.import=nacos:shared.yaml,nacos:orders.yaml,nacos:last.yaml";
    let configs = ["shared.yaml", "orders.yaml", "last.yaml"];
    check(&class_path, "application.properties", settings, &configs, "127.0.0.1 prod").await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_bootstrap_prefers_own_configs_and_ignores_document_profiles() {
    // Spring Cloud Alibaba 2025.0 no longer loads `shared-configs`.
    let class_path = compile("spring-2023", "spring", &["-Dalibaba.version=2023.0.1.0"]).await;
    let settings = "spring.cloud.nacos.config.file-extension=yaml
                    spring.cloud.nacos.config.shared-configs[0].data-id=shared-0.yaml
                    spring.cloud.nacos.config.shared-configs[1].data-id=shared-1.yaml
                    spring.cloud.nacos.config.extension-configs[0].data-id=extension-0.yaml
                    spring.cloud.nacos.config.extension-configs[1].data-id=extension-1.yaml";
    let configs = [
        "shared-0.yaml",
        "shared-1.yaml",
        "extension-0.yaml",
        "extension-1.yaml",
        "orders",
        "orders.yaml",
        "orders-prod.yaml",
    ];
    check(&class_path, "bootstrap.properties", settings, &configs, "127.0.0.2 test").await;
}
