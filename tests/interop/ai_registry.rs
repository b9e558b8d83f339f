//! The registry of MCP servers and A2A agents, used by real clients on three nodes. The cases are
//! in the programs that these tests run.

mod program;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use self::program::{Program, java_class, python_script};
use crate::harness::{Cluster, Options, READY_TIMEOUT, wait_until};
use crate::{cli, enforcing_options};

/// Lists the clients that registered an endpoint of the MCP server `remote`.
const PUBLISHERS: &str = "/nacos/v3/admin/ns/client/service/publisher/list\
                          ?groupName=mcp-endpoints&serviceName=remote::1.0.0";
/// The port of the endpoint that the client of the first node registers.
const FIRST_ENDPOINT_PORT: u16 = 8001;

async fn start_cluster(options: Options) -> Cluster {
    let cluster = Cluster::start_with(3, &options.stable_leader().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    cluster.wait_converged().await;
    cluster
}

/// Runs a Python script against a new cluster.
async fn check_script(name: &str) {
    let command = python_script(name).await;
    let cluster = start_cluster(Options::default()).await;
    Program::start(command, &cluster).finish().await;
}

/// Starts a cluster that enforces authorization, and gives `command` the administrator's password.
async fn start_enforcing_cluster(home: &TempDir, command: &mut Command) -> Cluster {
    command.env("CLIENT_USER", "nacos").env("CLIENT_PASSWORD", "nacos");
    let secret = home.path().join("secret");
    std::fs::write(&secret, "the secret of the test cluster").unwrap();
    let options = enforcing_options(home.path()).stable_leader().long_write_deadline();
    let options = options.with("--cluster-secret-file", secret.to_str().unwrap());
    let cluster = Cluster::start_with(3, &options).await;
    wait_until("the feature level of this release", READY_TIMEOUT, async || {
        let status = cli(&cluster, &["cluster", "status", "--json"]).await;
        let status: Value = serde_json::from_str(&status).unwrap();
        (status["featureLevel"] == quorate_raft::membership::FEATURE_LEVEL).then_some(())
    })
    .await;
    cluster
}

/// Returns the ID of the connection that registered the first node's endpoint.
async fn endpoint_connection(cluster: &Cluster) -> Option<String> {
    let response = cluster.client(0).get_path(PUBLISHERS).await.ok()?;
    let response: Value = serde_json::from_str(response.text()).ok()?;
    let mut publishers = response["data"].as_array()?.iter();
    let publisher = publishers.find(|it| it["port"] == FIRST_ENDPOINT_PORT)?;
    publisher["clientId"].as_str().map(str::to_owned)
}

/// Runs the MCP cases of an SDK, and restarts the first node when the program requests it.
async fn check_mcp_servers(command: Command) {
    let mut cluster = start_cluster(Options::default()).await;
    let mut program = Program::start(command, &cluster);
    program.wait_for_request("RESTART").await;
    let before = endpoint_connection(&cluster).await.expect("a registered endpoint");
    cluster.node(0).kill();
    cluster.node(0).start();
    cluster.wait_ready().await;
    // The other nodes retain the old registration for a while, so the endpoint alone proves nothing.
    // The Python SDK repeats its registrations only every 30 s.
    wait_until("a registration on a new connection", 3 * READY_TIMEOUT, async || {
        endpoint_connection(&cluster).await.filter(|connection| *connection != before)
    })
    .await;
    program.resume().await;
    program.finish().await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn python_sdk_releases_and_discovers_mcp_servers() {
    let command = python_script("mcp_servers.py").await;
    check_mcp_servers(command).await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn java_sdk_releases_and_discovers_mcp_servers() {
    let command = java_class("McpClient").await;
    check_mcp_servers(command).await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn python_connection_survives_invalid_and_unsupported_calls() {
    check_script("rejections.py").await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn maintainer_sdk_manages_servers_and_agents() {
    check_script("maintainer_sdk.py").await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn wrapper_application_is_discovered_called_and_edited() {
    check_script("wrapper.py").await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn router_lists_servers_and_writes_tools_with_authorization() {
    let mut command = python_script("router.py").await;
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let cluster = start_enforcing_cluster(&home, &mut command).await;
    Program::start(command, &cluster).finish().await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn config_and_naming_clients_are_pushed_whole_versions() {
    check_script("gateway.py").await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn written_imported_and_restored_configs_are_served_without_restart() {
    let write = python_script("documents_write.py").await;
    let cluster = start_cluster(Options::default()).await;
    let assert_served = async |namespaces: &str| {
        let mut read = python_script("documents_read.py").await;
        read.env("NAMESPACES", namespaces);
        Program::start(read, &cluster).finish().await;
    };
    Program::start(write, &cluster).finish().await;

    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let (archive, backup) = (path("public.zip"), path("backup"));
    cli(&cluster, &["config", "export", &archive, "-n", "public"]).await;
    cli(&cluster, &["namespace", "create", "imported"]).await;
    cli(&cluster, &["config", "import", &archive, "-n", "imported"]).await;
    assert_served("public,imported").await;

    cli(&cluster, &["backup", &backup]).await;
    for query in ["mcp?mcpName=files", "a2a?agentName=Bot%201"] {
        let path = format!("/nacos/v3/admin/ai/{query}");
        assert_eq!(cluster.client(0).call("DELETE", &path).await.unwrap().status, 200);
        assert_eq!(cluster.client(0).get_path(&path).await.unwrap().status, 404);
    }
    cli(&cluster, &["config", "restore", "-n", "public", "--from", &backup, "--yes"]).await;
    cluster.wait_converged().await;
    assert_served("public").await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn releases_are_atomic_under_concurrency_and_leader_kills() {
    let command = python_script("races.py").await;
    let mut cluster = start_cluster(Options::default()).await;
    let mut program = Program::start(command, &cluster);
    for _ in 0..3 {
        let leader = cluster.leader().await;
        program.wait_for_request("KILL LEADER").await;
        cluster.node(leader).kill();
        program.resume().await;
        program.wait_for_request("START").await;
        cluster.start_all();
        cluster.wait_ready().await;
        cluster.wait_converged().await;
        program.resume().await;
    }
    program.finish().await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn python_agent_replicas_share_a_card_and_notify_subscribers() {
    check_script("agent_cards.py").await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn java_agent_card_is_read_by_python_and_notifies_subscribers() {
    let java = java_class("AgentClient").await;
    let python = python_script("java_card.py").await;
    let cluster = start_cluster(Options::default()).await;
    let mut program = Program::start(java, &cluster);
    program.wait_for_request("READ").await;
    Program::start(python, &cluster).finish().await;
    program.resume().await;
    program.finish().await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn read_permission_on_one_name_allows_nothing_else() {
    let mut command = python_script("permissions.py").await;
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let cluster = start_enforcing_cluster(&home, &mut command).await;
    let password = cli(&cluster, &["user", "add", "reader", "--generate"]).await;
    cli(&cluster, &["role", "grant", "readers", "public:DEFAULT_GROUP:ai/weather", "r"]).await;
    cli(&cluster, &["role", "bind", "readers", "reader"]).await;
    command.env("READER_PASSWORD", password.trim());
    Program::start(command, &cluster).finish().await;
}

#[tokio::test]
#[ignore = "applications: AI registry clients"]
async fn sdk_calls_fail_locally_when_registry_is_off() {
    let java = java_class("DisabledClient").await;
    let python = python_script("disabled.py").await;
    let cluster = start_cluster(Options::default().switch("--ai-registry=false")).await;
    Program::start(java, &cluster).finish().await;
    Program::start(python, &cluster).finish().await;
    // The console shows its AI pages only if this field is true.
    let me = cluster.client(0).get_path("/quorate/v1/me").await.unwrap();
    assert_eq!(serde_json::from_str::<Value>(me.text()).unwrap()["aiRegistry"], json!(false));
}
