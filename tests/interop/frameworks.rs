//! Seata, Sentinel and Spring Cloud Gateway on three nodes that enforce access control. Each program
//! has permissions for one group, and a node is killed midway.

use crate::clients::{compile, java};
use crate::harness::Cluster;
use crate::{assert_no_failure, cli, enforcing_options, run_client};

/// Runs a program with this `nacos-client` version, as a user who can access only `resource`.
async fn check(program: &str, version: &str, resource: &str) {
    let name = format!("{program}-{version}");
    let (profile, define) = (format!("-P{program}"), format!("-Dnacos.version={version}"));
    let class_path = compile(&name, "frameworks", &[&profile, &define]).await;

    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, "the secret of the test cluster").unwrap();
    let options =
        enforcing_options(home.path()).with("--cluster-secret-file", secret.to_str().unwrap());
    let mut cluster = Cluster::start_with(3, &options).await;
    let token = cli(&cluster, &["user", "add", "app", "--generate"]).await;
    cli(&cluster, &["role", "grant", "apps", resource, "rw"]).await;
    cli(&cluster, &["role", "bind", "apps", "app"]).await;
    let anonymous = cluster.client(0).get_path("/nacos/v1/cs/configs?dataId=a&group=b").await;
    assert_eq!(anonymous.unwrap().status, 403, "authorization must be enforced");

    let mut command = java(&class_path);
    command.arg(program).env("CLIENT_USER", "app").env("CLIENT_PASSWORD", token.trim());
    let output = run_client(&name, command, &mut cluster).await;
    assert_no_failure(&name, &output);
    assert!(output.iter().any(|line| line == "DONE"), "{name}: {output:#?}");
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn seata_follows_settings_and_coordinators() {
    check("Seata", "3.2.1", "public:SEATA_GROUP:*").await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn seata_follows_settings_and_coordinators_with_java_1_client() {
    check("Seata", "1.4.6", "public:SEATA_GROUP:*").await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn sentinel_applies_published_rules() {
    check("Sentinel", "2.5.1", "public:SENTINEL_GROUP:config/*").await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn gateway_routes_to_discovered_services() {
    check("Gateway", "3.0.3", "public:DEFAULT_GROUP:naming/*").await;
}
