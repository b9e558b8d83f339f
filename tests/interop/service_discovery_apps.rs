//! Service discovery with Spring Cloud and Apache Dubbo. Each application runs its providers and a
//! consumer in one process, and a node is killed during the calls.

use super::clients::{compile, java, spring_boot_4};
use super::{assert_no_failure, run_client, run_with_new_cluster};
use crate::harness::{Cluster, Key};

/// The example in docs/guides/policies.md, with a freeze that is always in effect.
pub(crate) const POLICY: &str = r#"{
  "rules": [{"group": "*", "approvals": 1, "strategy": "standard", "freeze": true}],
  "exemptDubbo": true,
  "freezes": [{"until": "2999-01-01T00:00:00Z"}]
}"#;

async fn check(name: &str, class_path: &str) {
    let mut command = java(class_path);
    command.arg("pair.Pair");
    let output = run_with_new_cluster(name, command, 3).await;
    assert_no_failure(name, &output);
    let done = output.iter().filter(|line| line.starts_with("ok   ")).count();
    assert_eq!(done, 4, "{name}: {output:#?}");
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_cloud_consumer_discovers_providers() {
    check("Spring Cloud", &compile("spring", "spring", &[]).await).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_boot_4_consumer_discovers_providers() {
    check("Spring Cloud with Spring Boot 4", &spring_boot_4().await).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn dubbo_consumer_discovers_providers() {
    check("Apache Dubbo", &compile("dubbo", "dubbo", &[]).await).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn dubbo_provider_starts_under_example_policy() {
    let name = "Apache Dubbo with a policy";
    let class_path = compile("dubbo", "dubbo", &[]).await;
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1).clone();
    let policy = Key { group: "QUORATE".to_owned(), data_id: "policy.json".to_owned() };
    client.publish(&policy, POLICY).await.acknowledged();
    let mut command = java(&class_path);
    command.arg("pair.Pair");
    let output = run_client(name, command, &mut cluster).await;
    assert_no_failure(name, &output);
    assert_eq!(output.iter().filter(|line| line.starts_with("ok   ")).count(), 4, "{output:#?}");
    let configs = client.get_path("/quorate/v1/configs").await.unwrap();
    assert!(configs.text().contains(r#""group":"dubbo""#), "no metadata: {configs:?}");
    let rule = Key { group: "dubbo".to_owned(), data_id: "pair.tag-router".to_owned() };
    assert_eq!(client.try_publish(&rule, "x").await.unwrap().status, 409);
}
