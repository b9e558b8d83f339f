//! CLI commands for configurations, gray releases, services and namespaces.

mod data_keys;
mod failed_output;
mod gray;
mod guesses;
mod health_checks;
mod key_names;
mod keys;
mod mistakes;
mod notes;
mod rollback;
mod server_choice;
mod spellings;
mod stale_node;
mod system_files;
mod tag_release;
mod usage;
mod wrong_namespace;

use std::net::TcpListener;

use serde_json::{Value, json};

use crate::auth::fixture::AuthCluster;
use crate::harness::{Cluster, CommandOutput, Options, READY_TIMEOUT, quorate_with, wait_until};

/// Runs the CLI against one node, in an empty home directory.
struct Cli {
    server: String,
    home: tempfile::TempDir,
    token: String,
}

impl Cli {
    fn new(cluster: &Cluster) -> Self {
        let server = format!("http://{}", cluster.client(0).address());
        Self { server, home: tempfile::tempdir().unwrap(), token: String::new() }
    }

    fn logged_in(auth_cluster: &AuthCluster, user: &str) -> Self {
        Self { token: auth_cluster.token(user).to_owned(), ..Self::new(&auth_cluster.cluster) }
    }

    fn variables(&self) -> Vec<(&str, &str)> {
        let home = self.home.path().to_str().unwrap();
        let mut all = vec![("QUORATE_SERVER", &*self.server)];
        all.extend(["HOME", "XDG_CONFIG_HOME", "QUORATE_DATA_DIR"].map(|name| (name, home)));
        all.extend((!self.token.is_empty()).then_some(("QUORATE_TOKEN", &*self.token)));
        all
    }

    /// Runs a command line, in which `~` is the home directory.
    async fn run(&self, line: &str, input: &str) -> CommandOutput {
        let line = line.replace('~', self.home.path().to_str().unwrap());
        quorate_with(&line.split(' ').collect::<Vec<_>>(), &self.variables(), input).await
    }

    async fn ok(&self, line: &str) -> String {
        self.run(line, "").await.expect_success()
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json")).await).unwrap()
    }

    #[track_caller]
    fn check(printed: &CommandOutput, code: i32, stderr: &str) {
        assert!(printed.code == Some(code) && printed.stderr.contains(stderr), "{printed:#?}");
    }

    /// Asserts that a command fails with exit code 1 and this text on stderr.
    async fn fails(&self, line: &str, stderr: &str) {
        Self::check(&self.run(line, "").await, 1, stderr);
    }

    /// Publishes `content` and returns the revision. `name` can be followed by flags.
    async fn publish(&self, name: &str, content: &str) -> u64 {
        let out =
            self.run(&format!("config publish {name} --json"), content).await.expect_success();
        serde_json::from_str::<Value>(&out).unwrap()["revision"].as_u64().unwrap()
    }

    fn save(&self, path: &str, content: &str) {
        let path = self.home.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
}

#[tokio::test]
async fn config_accepts_common_verbs_and_flags() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.save("app.conf", "a: 1\n");
    let created = cli.ok("config put -f ~/app.conf -g G --type yml").await;
    assert!(created.starts_with("created public/G/app.conf at revision"), "{created}");
    cli.ok("config add other --file ~/app.conf").await;
    cli.fails("config create other ~/app.conf", "public/DEFAULT_GROUP/other already exists").await;
    cli.fails("config publish -f -", "pass NAME").await;
    assert_eq!(cli.json("configs show app.conf --group G").await["type"], "yaml");
    assert_eq!(cli.ok("config get DEFAULT_GROUP/other -g G").await, "a: 1\n");
    assert_eq!(cli.ok("config diff app.conf -g G -f ~/app.conf").await, "");
    for line in ["list -g G", "ls --type yml", "history -g G", "search a: -g G"] {
        let rows = cli.json(&format!("config {line}")).await;
        assert!(rows[0]["dataId"] == "app.conf" && rows[1].is_null(), "{line}: {rows}");
    }
    for verb in ["delete", "rm", "remove"] {
        cli.publish("G/temp", "1").await;
        cli.ok(&format!("config {verb} temp -g G")).await;
        cli.fails("config get temp -g G", r#""temp" not found in namespace "public", group "G""#)
            .await;
    }
}

#[tokio::test]
async fn mcp_publish_accepts_registry_entry() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&cluster);
    let server = json!({"name": "files", "version": "1.0.0", "protocol": "stdio"});
    cli.save("entry.json", &json!({"server": server, "_meta": {}}).to_string());
    assert_eq!(cli.json("mcp publish ~/entry.json").await["name"], "files");
}

#[tokio::test]
async fn oversized_content_is_rejected_without_reading_it() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a", "1").await;
    cli.save("tree/public/G/big", "");
    let file = std::fs::File::create(cli.home.path().join("tree/public/G/big")).unwrap();
    // The file is sparse, so its 3 GiB use no disk space.
    file.set_len(3 << 30).unwrap();
    let expected = "big is too large (3221225472 bytes): the limit for a configuration is 10485760";
    for (line, code) in [("publish a", 1), ("gray start a --tag t", 1), ("diff a", 2)] {
        let printed = cli.run(&format!("config {line} -f ~/tree/public/G/big"), "").await;
        Cli::check(&printed, code, expected);
    }
    cli.fails("apply -f ~/tree", "3221225472 bytes").await;
    let printed = cli.run("config publish a", &"a".repeat(41 << 20)).await;
    Cli::check(&printed, 1, "standard input is too large (more than 41943044 bytes)");

    let editor = [cli.variables(), vec![("VISUAL", "truncate -s 50000000")]].concat();
    let editor = [editor, vec![("TMPDIR", cli.home.path().to_str().unwrap())]].concat();
    let printed = quorate_with(&["config", "edit", "a", "--yes"], &editor, "").await;
    Cli::check(&printed, 1, "is too large (50000000 bytes)");
    Cli::check(&printed, 1, "your edit is saved in");
}

#[tokio::test]
async fn content_over_request_limit_names_the_setting() {
    let options = Options::default().with("--form-body-max-bytes", "1MiB");
    let cluster = Cluster::start_with(1, &options).await;
    let printed = Cli::new(&cluster).run("config publish a", &"a".repeat(9_000_000)).await;
    Cli::check(
        &printed,
        1,
        "9000000 bytes exceeds the server's request limit (form_body_max_bytes)",
    );
}

#[tokio::test]
async fn unknown_namespace_gets_one_warning() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.ok("namespace create 3f2a --name Staging").await;
    cli.ok("ns add cn --name 测试").await;
    cli.save("tree/Staging/G/a", "1");
    cli.save("tree/Staging/G/b", "1");
    for (line, code) in [
        ("config list -n Staging", 0),
        ("config get a -n Staging", 1),
        ("config history -n Staging", 0),
        ("service list -n Staging", 0),
        ("service get Staging/G/orders", 1),
        ("config publish Staging/G/c --force", 0),
        ("config publish Staging/G/c", 0),
        ("apply -f ~/tree", 0),
    ] {
        let printed = cli.run(line, "1").await;
        Cli::check(&printed, code, r#""Staging" is a display name: use the ID "3f2a""#);
        assert_eq!(printed.stderr.matches("warning:").count(), 1, "{line}: {printed:?}");
    }
    Cli::check(&cli.run("config publish a -n dve", "1").await, 0, "quorate namespace create dve");
    Cli::check(&cli.run("config list -n 3F2A", "").await, 0, r#"use the ID "3f2a""#);
    for (line, code) in [("config list", 0), ("config publish a", 1)] {
        let printed = cli.run(&format!("{line} -n 测试"), "1").await;
        Cli::check(&printed, code, r#"use the ID "cn""#);
        assert_eq!(printed.stderr.matches("warning:").count(), 1, "{line}: {printed:?}");
    }
    for line in ["config list -n 3f2a", "config publish a -n 3f2a", "config get G/a -n Staging"] {
        let printed = cli.run(line, "1").await;
        assert!(printed.success && printed.stderr.is_empty(), "{line}: {printed:?}");
    }

    assert_eq!(cli.json("namespace get 3f2a").await["namespaceShowName"], "Staging");
    for line in ["show Staging", "delete Staging", "rename Staging x"] {
        cli.fails(&format!("namespace {line}"), r#"use the ID "3f2a""#).await;
    }
    cli.ok("namespaces rename cn China").await;
    assert_eq!(cli.json("namespace get cn").await["namespaceShowName"], "China");
}

#[tokio::test]
async fn namespace_check_works_for_restricted_user() {
    let auth_cluster = AuthCluster::start(1).await;
    let (admin, dev) =
        (Cli::logged_in(&auth_cluster, "nacos"), Cli::logged_in(&auth_cluster, "dev"));
    Cli::check(&dev.run("config publish b -n dev", "1").await, 0, "has not been created");
    admin.ok("namespace create dev").await;
    admin.ok("namespace create secret-id --name Payments").await;
    let printed = dev.run("config publish b -n dev", "2").await;
    assert!(printed.success && printed.stderr.is_empty(), "{printed:?}");
    let printed = dev.run("config list -n Payments", "").await;
    Cli::check(&printed, 0, "is not visible to you");
    assert!(!printed.stderr.contains("secret-id"), "{printed:?}");
}

#[tokio::test]
async fn service_register_is_persistent_by_default() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    // Listen at both instance addresses, because the node checks the health of persistent
    // instances.
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [one, two] = listeners.each_ref().map(|it| it.local_addr().unwrap());
    cli.ok(&format!(
        "service register db {one} -g G --weight 2 --cluster eu --metadata url=a=1,b&c"
    ))
    .await;
    let instance = cli.json("service get G/db").await[0].take();
    assert_eq!(
        ["isEphemeral", "weight", "cluster", "metadata"].map(|key| instance[key].clone()),
        [json!(false), json!(2.0), json!("eu"), json!({"url": "a=1,b&c"})]
    );
    cli.ok(&format!("svc register G/db {two}")).await;
    cli.fails("service register db nonsense", "expected IP:PORT").await;

    let printed = cli.run(&format!("service disable G/db {one}"), "").await;
    assert!(printed.success && printed.stderr.is_empty(), "{printed:?}");
    let printed = cli.run(&format!("service disable G/db {two}"), "").await;
    Cli::check(&printed, 0, "public/G/db has no enabled instances left");

    cli.ok("service add empty").await;
    let listed = cli.json("services list -g G").await;
    assert!(listed[0]["name"] == "db" && listed[1].is_null(), "{listed}");
    cli.ok("service rm empty").await;
    cli.fails("service delete G/db", "it has 2 instances").await;
    cli.ok(&format!("service deregister G/db {one} {two}")).await;
    cli.ok("service delete G/db").await;
    cli.fails("service get G/db", r#"service "db" not found in namespace "public", group "G""#)
        .await;
}

#[tokio::test]
async fn service_register_warns_about_ephemeral_instance() {
    let options = Options::default().with("--context-path", "/ctx");
    let mut cluster = Cluster::prepare_standalone(&options).await;
    cluster.start_all();
    wait_until("readiness", READY_TIMEOUT, async || {
        let response = cluster.client(0).get_path("/v1/console/health/readiness").await.ok()?;
        (response.status == 200).then_some(())
    })
    .await;
    let cli = Cli::new(&cluster);
    let line = "service register web [::1]:80 --ephemeral";
    Cli::check(&cli.run(line, "").await, 0, "the CLI sends no heartbeats");
    let printed = cli.run(&format!("{line} --context-path ctx/"), "").await;
    Cli::check(&printed, 0, "the CLI sends no heartbeats");
    assert_eq!(cli.json("service show web").await[0]["isEphemeral"], true);
    let printed = cli.run("service deregister web [::1]:80 --context-path /ctx", "").await;
    Cli::check(&printed, 0, "quorate service disable");
    assert_eq!(cli.json("service list --address [::1]:80").await, json!([]));
}
