//! The warning before a user's credentials are revoked, and the explanation afterward.

use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::fixture::SdkConnection;
use crate::auth::fixture::{AuthCluster, PASSWORD, admin_command, admin_ok, log_in};
use crate::harness::{
    Cluster, Key, Options, READY_TIMEOUT, StagedChange, clear_quorate_env, on_terminal, wait_until,
    wait_until_eq,
};
use crate::raft::upgrade::old_binary;

const SERVICE: &str = "dev/g/orders";

/// Starts an application with a config connection and a naming connection. It runs until the result is
/// dropped.
pub(super) async fn start_orders(
    auth: &AuthCluster,
    node: usize,
    address: &str,
    token: &str,
) -> JoinSet<()> {
    let node = &auth.cluster.nodes()[node];
    let mut configs = SdkConnection::open(node, address, "orders", token).await;
    configs.listen(&["dev/g/a"]).await;
    let mut naming = SdkConnection::open(node, address, "orders", token).await;
    assert!(naming.register_at(SERVICE, address).await.is_success());
    let mut tasks = JoinSet::new();
    tasks.spawn(configs.stay_connected());
    tasks.spawn(naming.stay_connected());
    tasks
}

pub(super) async fn get(auth: &AuthCluster, path: &str) -> Value {
    let (status, text) = auth.request_as("nacos", "GET", &format!("/quorate/v1/{path}")).await;
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

/// Waits until the output of a command contains a text, and returns the output.
pub(super) async fn wait_for_output(auth: &AuthCluster, args: &[&str], text: &str) -> String {
    wait_until(&format!("{args:?} to print {text:?}"), READY_TIMEOUT, async || {
        let output = admin_command(&auth.cluster, args).await.stdout;
        output.contains(text).then_some(output)
    })
    .await
}

/// Lets the harness read the leader and the feature level.
pub(super) async fn publish_status(cluster: &Cluster) {
    for area in ["cluster/state", "cluster/members"] {
        admin_ok(cluster, &["role", "grant", "anonymous", area, "r"]).await;
    }
}

async fn warning(auth: &AuthCluster, args: &[&str]) -> String {
    let output = admin_command(&auth.cluster, args).await;
    assert!(output.success, "{output:?}");
    output.stderr
}

#[tokio::test]
async fn counts_cover_all_nodes_and_protocols_but_only_affected_credentials() {
    let auth = AuthCluster::start(3).await;
    let token = admin_ok(&auth.cluster, &["token", "add", "dev"]).await;
    let other_team = auth.add_user("dev2", "dev:*:*", "rw").await;
    auth.wait_applied().await;
    let _orders = start_orders(&auth, 1, "127.0.5.1", auth.token("dev")).await;
    let _orders = start_orders(&auth, 2, "127.0.5.2", token.trim()).await;
    let _orders = start_orders(&auth, 2, "127.0.5.3", &other_team).await;
    let register = "/nacos/v1/ns/instance?namespaceId=dev&serviceName=old&ip=127.0.5.4&port=80";
    let headers = [("accessToken", auth.token("dev")), ("User-Agent", "Nacos-Java-Client:v1.4.8")];
    let response = auth.cluster.client(1).post_with(register, &headers).await.unwrap();
    assert_eq!(response.text(), "ok");
    let expected = json!({"all": {"clients": 3, "instances": 3},
        "withPassword": {"clients": 2, "instances": 2}, "isPartial": false});
    wait_until("the counts", READY_TIMEOUT, async || {
        (get(&auth, "access/clients?user=dev").await == expected).then_some(())
    })
    .await;
    assert_eq!(auth.request_as("dev", "GET", "/quorate/v1/access/clients?user=dev").await.0, 403);
    assert_eq!(auth.request_as("nacos", "GET", "/quorate/v1/access/clients").await.0, 400);

    let overlap = warning(&auth, &["user", "password", "dev2", "--generate", "--overlap", "1h"]);
    assert_eq!(overlap.await, "");
    let text = warning(&auth, &["user", "password", "dev", "--generate"]).await;
    assert!(text.contains("2 connected clients and 2 instances"), "{text}");
    assert!(text.contains("--overlap"), "{text}");
    let text = warning(&auth, &["user", "disable", "dev2"]).await;
    assert!(text.contains("1 connected client and 1 instance "), "{text}");
    let text = warning(&auth, &["user", "remove", "one"]).await;
    assert!(text.contains("0 connected clients and 0 instances"), "{text}");
    // The client with its own token is still served.
    wait_for_output(&auth, &["client", "show", "127.0.5.1"], "credential revoked").await;
    let spared = admin_ok(&auth.cluster, &["client", "show", "127.0.5.2"]).await;
    assert!(spared.contains("OK") && !spared.contains("revoked"), "{spared}");
}

#[tokio::test]
async fn paused_node_does_not_hold_up_revocation() {
    let auth = AuthCluster::start_with(3, Options::default().stable_leader()).await;
    let _orders = start_orders(&auth, 0, "127.0.5.1", auth.token("dev")).await;
    publish_status(&auth.cluster).await;
    let paused = auth.cluster.followers().await.into_iter().find(|it| *it != 0).unwrap();
    auth.cluster.nodes()[paused].signal("STOP");
    let text = warning(&auth, &["user", "disable", "dev"]).await;
    // On a busy machine, the CLI can stop waiting before the node responds.
    assert!(text.contains("possibly more") || text.contains("cannot count"), "{text}");
    assert_eq!(log_in(auth.cluster.client(0), "dev", PASSWORD).await, None);
}

async fn check_explanation(change: &[&str]) {
    let auth = AuthCluster::start(1).await;
    let _orders = start_orders(&auth, 0, "127.0.5.1", auth.token("dev")).await;
    let node = &auth.cluster.nodes()[0];
    let mut caller = SdkConnection::open(node, "127.0.5.9", "web", auth.token("nacos")).await;
    caller.subscribe(SERVICE).await;
    let mut tasks = JoinSet::new();
    tasks.spawn(caller.stay_connected());
    admin_ok(&auth.cluster, change).await;

    let events = wait_for_output(&auth, &["service", "events", SERVICE], "removed").await;
    assert!(events.contains("credential or permission revoked"), "{events}");
    let doctor = wait_for_output(&auth, &["doctor"], "is down").await;
    for text in ["credential or permission revoked", "credential of user dev was revoked"] {
        assert!(doctor.contains(text), "{doctor}");
    }
    assert!(!doctor.contains("connection closed") && !doctor.contains("start it"), "{doctor}");
    let page = admin_ok(&auth.cluster, &["client", "show", "orders"]).await;
    assert!(page.contains("credential revoked at") && page.contains("registers  DENIED"), "{page}");
    assert!(!page.contains("moved") && !page.contains(" OK"), "{page}");
    let client = &get(&auth, "clients?client=orders").await["clients"][0];
    assert_eq!(client["end"]["cause"], "permission_revoked");
    assert_eq!(client["crashes"], 0);

    // The problem ends when the application is back with a valid credential.
    admin_ok(&auth.cluster, &["user", "enable", "dev"]).await;
    let password = admin_ok(&auth.cluster, &["user", "password", "dev", "--generate"]).await;
    let _orders = start_orders(&auth, 0, "127.0.5.1", password.trim()).await;
    wait_for_output(&auth, &["doctor"], "No problems found").await;
}

/// Connects as an SDK does after its credential has stopped working. Returns the connection.
async fn retry_without_credential(auth: &AuthCluster, address: &str, name: &str) -> SdkConnection {
    let mut client = SdkConnection::open(&auth.cluster.nodes()[0], address, name, "").await;
    for config in ["dev/g/a", "dev/g/b", "dev/g/c"] {
        client.read(config).await;
    }
    client
}

#[tokio::test]
async fn doctor_reports_invalid_credential_once_with_its_clients() {
    let auth = AuthCluster::start(1).await;
    let node = &auth.cluster.nodes()[0];
    let mut tasks = JoinSet::new();
    for address in ["127.0.0.1", "127.0.5.2"] {
        let mut orders = SdkConnection::open(node, address, "orders", auth.token("dev")).await;
        orders.listen(&["dev/g/a"]).await;
        tasks.spawn(orders.stay_connected());
    }
    admin_ok(&auth.cluster, &["user", "password", "dev", "--generate"]).await;
    tasks.join_all().await;
    let _first = retry_without_credential(&auth, "127.0.0.1", "orders").await;
    let _second = retry_without_credential(&auth, "127.0.5.2", "orders").await;
    let form = format!("username=dev&password={PASSWORD}");
    let headers = [("User-Agent", "Java/17")];
    let login = auth.cluster.client(0).post_form("/nacos/v1/auth/login", &headers, &form).await;
    assert_eq!(login.unwrap().status, 403);
    let problems = async || {
        let report = get(&auth, "problems").await;
        let all = report["problems"].as_array().unwrap().iter();
        all.map(|it| json!([it["code"], it["subject"]["clients"]])).collect::<Value>()
    };
    wait_until_eq(json!([["client_login_failed", 2]]), problems).await;

    // Neither another application at that address nor a user without a permission is a retry.
    let _other = retry_without_credential(&auth, "127.0.0.1", "billing").await;
    let mut denied = SdkConnection::open(node, "127.0.5.2", "orders", auth.token("one")).await;
    denied.read("prod/g/x").await;
    let expected = json!([["client_login_failed", 2], ["client_denied", 1], ["client_denied", 1]]);
    wait_until_eq(expected, problems).await;
}

#[tokio::test]
async fn doctor_links_retries_without_sdk_only_by_application_name() {
    let auth = AuthCluster::start(1).await;
    let node = &auth.cluster.nodes()[0];
    let open =
        async |name, token| SdkConnection::open_as("own", node, "127.0.5.1", name, token).await;
    let mut web = open("web", auth.token("dev")).await;
    web.listen(&["dev/g/a"]).await;
    let disable = admin_ok(&auth.cluster, &["user", "disable", "dev"]);
    tokio::join!(web.stay_connected(), disable);
    let codes = async || {
        let report = get(&auth, "problems").await;
        report["problems"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["code"].clone())
            .collect::<Value>()
    };
    let mut retry = open("web", "").await;
    retry.read("dev/g/a").await;
    wait_until_eq(json!(["client_login_failed"]), codes).await;
    let mut unnamed = open("", "").await;
    unnamed.read("dev/g/b").await;
    wait_until_eq(json!(["client_login_failed", "client_denied"]), codes).await;
}

#[tokio::test]
async fn password_change_is_explained_as_revocation() {
    check_explanation(&["user", "password", "dev", "--generate"]).await;
}

#[tokio::test]
async fn disabled_user_is_explained_as_revocation() {
    check_explanation(&["user", "disable", "dev"]).await;
}

#[tokio::test]
#[ignore = "faults: waits for the grace period of an expired credential"]
async fn end_of_overlap_is_explained_as_revocation() {
    check_explanation(&["user", "password", "dev", "--generate", "--overlap", "2s"]).await;
}

#[tokio::test]
async fn expired_heartbeats_are_explained_as_revocation_only_after_one() {
    let auth = AuthCluster::start(1).await;
    let other_team = auth.add_user("dev2", "dev:*:*", "rw").await;
    let timeouts = "preserved.heart.beat.interval=1000,preserved.heart.beat.timeout=2000,\
                    preserved.ip.delete.timeout=3000";
    let client = auth.cluster.client(0);
    let send = async |method, route: &str, name: &str, token: &str| {
        let host = name.len();
        let path = format!(
            "/nacos/v1/ns/{route}?namespaceId=dev&groupName=g&serviceName={name}&ip=127.0.5.{host}\
             &port=80&metadata={timeouts}"
        );
        let headers = [("accessToken", token), ("User-Agent", "Nacos-Java-Client:v1.4.8")];
        client.call_with(method, &path, &headers).await.unwrap().status
    };
    assert_eq!(send("POST", "instance", "crashed", &other_team).await, 200);
    assert_eq!(send("POST", "instance", "orders", auth.token("dev")).await, 200);
    let beat_until_denied = wait_until("a denied heartbeat", READY_TIMEOUT, async || {
        (send("PUT", "instance/beat", "orders", auth.token("dev")).await == 403).then_some(())
    });
    tokio::join!(beat_until_denied, admin_ok(&auth.cluster, &["user", "disable", "dev"]));

    let events = wait_for_output(&auth, &["service", "events", SERVICE], "removed").await;
    assert!(events.contains("credential or permission revoked"), "{events}");
    let page = admin_ok(&auth.cluster, &["client", "show", "dev"]).await;
    assert!(page.contains("credential revoked at") && !page.contains(" OK"), "{page}");
    let events = wait_for_output(&auth, &["service", "events", "dev/g/crashed"], "removed").await;
    assert!(events.contains("heartbeat expired") && !events.contains("revoked"), "{events}");
}

#[tokio::test]
async fn observe_mode_reports_no_revocation() {
    let auth = AuthCluster::start(1).await;
    let _orders = start_orders(&auth, 0, "127.0.5.1", auth.token("dev")).await;
    admin_ok(&auth.cluster, &["auth", "observe"]).await;
    let text = warning(&auth, &["user", "password", "dev", "--generate"]).await;
    assert!(text.contains("0 connected clients"), "{text}");
    let page = wait_for_output(&auth, &["client", "show", "orders"], "moved by Quorate").await;
    assert!(!page.contains("revoked"), "{page}");
}

#[tokio::test]
#[ignore = "faults: waits for a rollout's bake time"]
async fn gates_ignore_revoked_clients() {
    const CONFIG: &str = "public/G/shared";
    let options = Options::default().with("--rollout-check-interval", "250ms");
    let auth = &AuthCluster::start_with(1, options).await;
    let cluster = &auth.cluster;
    publish_status(cluster).await;
    cluster.wait_for_feature_level().await;
    let key = Key::new("shared");
    admin_ok(cluster, &["role", "grant", "anonymous", "public:*:*", "rw"]).await;
    cluster.client(0).publish(&key, "v1").await.acknowledged();
    let mut tasks = JoinSet::new();
    for (subnet, name) in ["pay", "web"].into_iter().enumerate() {
        let token = auth.add_user(name, "public:*:*", "rw").await;
        for host in 1..=3 {
            let address = format!("127.0.{}.{host}", 7 + subnet);
            let mut app = SdkConnection::open(&cluster.nodes()[0], &address, name, &token).await;
            app.listen(&[CONFIG]).await;
            assert!(app.register_at(&format!("public/G/{name}"), &address).await.is_success());
            tasks.spawn(app.follow(CONFIG));
        }
    }
    let strategy = json!({"steps": [{"percent": 100, "bake": "8s"}]});
    let rollout = StagedChange::start(cluster.client(0), &key, "v2", &strategy).await;
    rollout.wait(READY_TIMEOUT, |it| it["bakeEnds"].is_u64()).await;
    admin_ok(cluster, &["user", "disable", "pay"]).await;
    wait_for_output(auth, &["service", "events", "public/G/pay"], "removed").await;
    rollout.wait_for_state("completed", 2 * READY_TIMEOUT).await;
}

/// The gates of a leader that runs the last release use the same reports as its client list.
#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn last_release_does_not_take_revocation_for_crash() {
    let home = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare(3, &AuthCluster::options(&home, Options::default())).await;
    (0..2).for_each(|at| cluster.node(at).set_binary(&old_binary()));
    cluster.start_all();
    cluster.wait_ready().await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    auth.wait_applied().await;
    let _orders = start_orders(&auth, 2, "127.0.5.1", auth.token("dev")).await;
    let text = warning(&auth, &["user", "disable", "dev"]).await;
    assert!(text.contains("affects 1 connected client"), "{text}");
    wait_for_output(&auth, &["client", "show", "orders"], "credential revoked").await;
    assert_eq!(get(&auth, "clients?client=orders").await["clients"][0]["crashes"], 0);

    // The released CLI can read the responses of the new node.
    let mut old_cli = tokio::process::Command::new(old_binary());
    clear_quorate_env(old_cli.as_std_mut());
    let server = format!("http://{}", auth.cluster.client(2).address());
    old_cli.args(["client", "show", "orders", "--server", &server]);
    let output = old_cli.env("QUORATE_TOKEN", auth.token("nacos")).output().await.unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("DENIED"), "{output:?}");
}

#[tokio::test]
async fn generated_password_cannot_be_set_again() {
    let auth = AuthCluster::start(1).await;
    let old = admin_ok(&auth.cluster, &["user", "password", "dev", "--generate"]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &old).unwrap();
    let set = ["user", "password", "dev", "--password-file", file.path().to_str().unwrap()];
    let error = admin_command(&auth.cluster, &set).await.expect_failure();
    assert!(error.contains("cannot be set as a password"), "{error}");
    assert!(log_in(auth.cluster.client(0), "dev", old.trim()).await.is_some());
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "system: needs script from util-linux"]
async fn terminal_prompt_appears_only_for_connected_clients() {
    let auth = AuthCluster::start(1).await;
    let _orders = start_orders(&auth, 0, "127.0.5.1", auth.token("dev")).await;
    let server = format!("http://{}", auth.cluster.client(0).address());
    let variables = [("QUORATE_SERVER", &*server), ("QUORATE_TOKEN", auth.token("nacos"))];
    let run = async |line, reply| on_terminal(line, &variables, async {}, reply).await;
    for line in ["user password dev --generate", "user disable dev", "user remove dev"] {
        let (is_success, output) = run(line, "\n").await;
        assert!(!is_success && output.contains("nothing was changed"), "{output}");
    }
    assert!(log_in(auth.cluster.client(0), "dev", PASSWORD).await.is_some());
    for line in ["user disable one", "user password dev --generate --overlap 1h"] {
        let (is_success, output) = run(line, "n\n").await;
        assert!(is_success && !output.contains("[y/N]"), "{line}: {output}");
    }
    let cases = [
        ("--yes", "user disable NAME --yes", false),
        ("redirected", "user password NAME --generate >/dev/null", false),
        ("confirmed", "user remove NAME", true),
    ];
    let mut applications = Vec::new();
    for (number, (case, line, is_asked)) in cases.into_iter().enumerate() {
        let name = format!("user{number}");
        let token = auth.add_user(&name, "dev:*:*", "rw").await;
        applications.push(start_orders(&auth, 0, &format!("127.0.6.{number}"), &token).await);
        let line = line.replace("NAME", &name);
        let (is_success, output) = on_terminal(&line, &variables, async {}, "y\n").await;
        assert!(is_success && output.contains("1 connected client"), "{case}: {output}");
        assert_eq!(output.contains("[y/N]"), is_asked, "{case}: {output}");
        assert_eq!(log_in(auth.cluster.client(0), &name, PASSWORD).await, None, "{case}");
    }
}
