//! CLI conventions and the cluster and access commands.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::auth::fixture::{AuthCluster, PASSWORD, SECRET, admin_ok};
use crate::harness::{
    Cluster, CommandOutput, Key, Options, READY_TIMEOUT, cluster_command, cluster_status, quorate,
    quorate_with, wait_until,
};

/// A user's shell, with its own home directory. `~` in a command line stands for that directory.
struct Shell(TempDir);

impl Shell {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    async fn run(&self, line: &str) -> CommandOutput {
        self.run_with_input(line, "").await
    }

    async fn run_with_input(&self, line: &str, input: &str) -> CommandOutput {
        let home = self.0.path().to_str().unwrap();
        let line = line.replace('~', home);
        let words: Vec<_> = line.split_whitespace().collect();
        quorate_with(&words, &[("XDG_CONFIG_HOME", home)], input).await
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(line).await.expect_success()).expect(line)
    }

    fn write(&self, name: &str, content: &str) {
        std::fs::write(self.0.path().join(name), content).unwrap();
    }
}

fn url(cluster: &Cluster) -> String {
    format!("http://{}", cluster.client(0).address())
}

/// A reverse proxy that strips a path prefix from each request and records the request headers.
struct Proxy {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
    _task: JoinSet<()>,
}

impl Proxy {
    async fn start(mount: &'static str, upstream: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (mut task, seen) = (JoinSet::new(), Arc::clone(&requests));
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(Self::forward(client, mount, upstream, Arc::clone(&seen)));
            }
        });
        Self { url, requests, _task: task }
    }

    async fn forward(
        mut client: TcpStream,
        mount: &str,
        upstream: SocketAddr,
        seen: Arc<Mutex<Vec<String>>>,
    ) -> std::io::Result<()> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(client.read_u8().await?);
        }
        let head = String::from_utf8(head).unwrap();
        seen.lock().push(head.clone());
        let (method, rest) = head.split_once(' ').unwrap();
        let Some(rest) = rest.strip_prefix(mount).filter(|rest| rest.starts_with('/')) else {
            let response =
                "HTTP/1.1 404 Not Found\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
            return client.write_all(response.as_bytes()).await;
        };
        let added = "\r\nconnection: close\r\nx-forwarded-for: 127.0.0.1\r\n";
        let head = format!("{method} {}", rest.replacen("\r\n", added, 1));
        let mut server = TcpStream::connect(upstream).await?;
        server.write_all(head.as_bytes()).await?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
    }

    fn saw_credentials(&self) -> bool {
        self.requests.lock().iter().any(|head| head.contains("authorization:"))
    }
}

/// Commands that users of etcdctl, kubectl and consul are likely to try, each with a substring of
/// its expected output.
const GUESSES: &[(&str, &str)] = &[
    ("version", "\nserver "),
    ("version -o json", "\"client\""),
    ("status", "leader"),
    ("status -o json", "\"clusterId\""),
    ("status -o table", "reachable"),
    ("whoami", "operator key"),
    ("auth whoami --json", "\"user\": \"operator\""),
    ("health -o json", "\"ready\": true"),
    ("endpoint health --json", "\"ready\": true"),
    ("endpoint status", "leader"),
    ("member list", "reachable"),
    ("members ls", "reachable"),
    ("node list", "reachable"),
    ("cluster show", "reachable"),
    ("cluster members", "reachable"),
    ("member rm --if-present 127.0.0.1:1", "nothing to do"),
    ("member delete --if-present 127.0.0.1:1", "nothing to do"),
    ("user create ann --password-stdin", "created user \"ann\"\n"),
    ("user add bob --password-stdin", "created user \"bob\"\n"),
    ("users list", "bob"),
    ("user get ann -o json", "\"name\": \"ann\""),
    ("user passwd ann", "changed the password of user \"ann\"\n"),
    ("role add ops", "created role \"ops\""),
    ("role get ops", "ops"),
    ("role create qa dev:*:* r", "granted r on dev:*:* to role \"qa\"\n"),
    ("role show qa", "dev:*:*"),
    ("roles ls", "developer"),
    ("user grant-role ann qa", "assigned role \"qa\" to user \"ann\"\n"),
    ("user show ann", "qa"),
    ("user revoke-role ann qa", "removed role \"qa\" from user \"ann\"\n"),
    ("role delete qa", "deleted role \"qa\"\n"),
    ("role rm ops", "deleted role \"ops\"\n"),
    ("token create ann -o json", "\"secret\": \""),
    ("tokens ls", "ann"),
    ("token get TOKEN_ID", "ann"),
    ("token delete TOKEN_ID", "revoked token"),
    ("issuer create corp --url ldap --claim groups=ops --role reader", "saved issuer \"corp\"\n"),
    ("issuer show corp", "groups=ops"),
    ("issuers ls", "corp"),
    ("issuer delete corp", "deleted issuer \"corp\"\n"),
    ("user delete ann", "deleted user \"ann\"\n"),
    ("user rm bob", "deleted user \"bob\"\n"),
    ("auth disable", "mode to off\n"),
    ("auth status", "off"),
    ("auth enable --force", "mode to enforce\n"),
    ("auth show -o json", "\"mode\": \"enforce\""),
    ("audit list --user operator", "user add"),
    ("audit ls -o json", "\"records\""),
    ("audit check", "intact"),
    ("backup ~/a", "state hash"),
    ("backup --out ~/b -o json", "\"stateHash\""),
    ("backup create ~/c", "state hash"),
    ("snapshot save ~/d", "state hash"),
    ("config ls -o json", "\"dataId\""),
    ("logout", "not logged in"),
];

#[tokio::test]
async fn guessed_commands_work() {
    let guarded = AuthCluster::start(1).await;
    let shell = Shell::new();
    let data = guarded.cluster.nodes()[0].data_dir();
    let flags = format!("--server {} --data-dir {}", url(&guarded.cluster), data.display());
    let mut failures = Vec::new();
    for (line, expected) in GUESSES {
        let mut line = (*line).to_owned();
        if line.contains("TOKEN_ID") {
            let listed = shell.json(&format!("{flags} token ls --json")).await;
            line = line.replace("TOKEN_ID", listed["tokens"][0]["id"].as_str().unwrap());
        }
        let printed = shell.run_with_input(&format!("{flags} {line}"), PASSWORD).await;
        if !printed.success || !printed.stdout.contains(expected) {
            failures.push(format!("{line}: {printed:?}"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");

    let backup = shell.json("snapshot status ~/d -o json").await;
    let restored = shell.json("snapshot restore ~/d --data-dir ~/restored -o json").await;
    assert_eq!(restored["stateHash"].as_str().unwrap(), backup["stateHash"]);
    assert_eq!(shell.json("check ~/restored --json").await["healthy"], true);
    shell.run("restore ~/a --data-dir ~/second").await.expect_success();
    shell.write("text", "not a backup");
    assert!(shell.run("check ~/text").await.expect_failure().contains("failed verification"));
    assert_eq!(
        shell.run("version").await.expect_success(),
        shell.run("--version").await.expect_success()
    );
    for (line, expected) in
        [("user get ann", "user \"ann\" not found"), ("role add reader", "already exists")]
    {
        let error = shell.run(&format!("{flags} {line}")).await.expect_failure();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[tokio::test]
async fn login_saves_private_token_for_its_server_only() {
    let guarded = AuthCluster::start(1).await;
    let (shell, server) = (Shell::new(), url(&guarded.cluster));
    let file = shell.0.path().join("quorate/logins.json");
    let login = format!("login dev --password-stdin --server {server}");
    let error = shell.run_with_input(&login, "wrong\n").await.expect_failure();
    assert!(error.contains("user \"dev\": incorrect user name or password"), "{error}");
    assert!(!file.exists());

    shell.run_with_input(&login, &format!("{PASSWORD}\n")).await.expect_success();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!std::fs::read_to_string(&file).unwrap().contains(PASSWORD));
    let whoami = format!("whoami --json --server {server}/");
    assert_eq!(shell.json(&whoami).await["user"], "dev");
    assert_eq!(
        shell.run(&format!("-s {server} config get dev/g/a")).await.expect_success().trim(),
        "x"
    );
    let data = guarded.cluster.nodes()[0].data_dir();
    let operator = shell.json(&format!("{whoami} --data-dir {}", data.display())).await;
    assert_eq!(operator["user"], "operator", "an explicit credential wins");
    shell.write("secret", SECRET);
    let (home, secret) = (shell.0.path().to_str().unwrap(), shell.0.path().join("secret"));
    let variables =
        [("XDG_CONFIG_HOME", home), ("QUORATE_CLUSTER_SECRET_FILE", secret.to_str().unwrap())];
    let backup = ["backup", &format!("{home}/backup"), "--server", &server];
    quorate_with(&backup, &variables, "").await.expect_success();

    let other = Proxy::start("", guarded.cluster.client(0).address()).await;
    for servers in [other.url.clone(), format!("{},{server}", other.url)] {
        let error = shell.run(&format!("whoami --server {servers}")).await.expect_failure();
        assert!(error.contains("authentication required"), "{error}");
    }
    assert!(!other.saw_credentials());

    admin_ok(&guarded.cluster, &["user", "disable", "dev"]).await;
    let error = shell.run(&whoami).await.expect_failure();
    assert!(
        error.contains("saved login of user \"dev\", which is invalid or has expired"),
        "{error}"
    );
    assert!(error.contains("Run `quorate login` again"), "{error}");
    let logout = shell.run(&format!("logout --server {server}")).await.expect_success();
    assert_eq!(logout, format!("logged out of {server}\n"));
    assert!(shell.run(&whoami).await.expect_failure().contains("authentication required"));
}

#[tokio::test]
async fn denial_advice_matches_the_credential() {
    let guarded = AuthCluster::start(1).await;
    let (shell, server) = (Shell::new(), url(&guarded.cluster));
    for (name, content) in [
        ("token", guarded.token("dev")),
        ("bad-token", "x.y.z"),
        ("secret", SECRET),
        ("bad-secret", "not the secret of the nodes"),
    ] {
        shell.write(name, content);
    }
    for (flags, start, advice) in [
        ("", "authentication required", "Run `quorate login`, or pass --username"),
        ("--token-file ~/token", "permission denied", "one of the token's roles"),
        ("--token-file ~/bad-token", "authentication failed", "has not expired or been revoked"),
        ("--username dev", "permission denied", "or use another user"),
        ("--cluster-secret-file ~/secret", "permission denied", "only the cluster and backup"),
        ("--cluster-secret-file ~/bad-secret", "authentication failed", "the file matches"),
    ] {
        let line = format!("--server {server} {flags} config get prod/orders/app.yml");
        let error = shell.run_with_input(&line, PASSWORD).await.expect_failure();
        assert!(error.starts_with(&format!("quorate: {start}: ")), "{flags}: {error}");
        assert!(error.contains(advice) && !error.contains("401"), "{flags}: {error}");
    }
    let error = shell.run(&format!("-s {server} -u dev user ls")).await.expect_failure();
    assert!(error.contains("no password was given"), "{error}");
    let error =
        shell.run(&format!("-s {server} --token-file ~/token user ls")).await.expect_failure();
    assert!(error.contains("Use the credentials of an administrator"), "{error}");
}

#[tokio::test]
async fn denial_names_user_action_and_resource() {
    let guarded = AuthCluster::start(1).await;
    let words = ["config", "get", "prod/orders/app.yml", "--server", &url(&guarded.cluster)];
    let error =
        quorate_with(&words, &[("QUORATE_TOKEN", guarded.token("dev"))], "").await.expect_failure();
    let expected = r#"user "dev" does not have read permission on config "prod:orders:app.yml""#;
    assert!(error.contains(expected), "{error}");
    let words = ["config", "publish", words[2], "--server", words[4]];
    let token = [("QUORATE_TOKEN", guarded.token("dev"))];
    let error = quorate_with(&words, &token, "a: 1").await.expect_failure();
    assert!(error.contains(&expected.replace("read", "write")), "{error}");
}

#[tokio::test]
async fn server_path_is_a_mount_point_or_a_context_path() {
    let guarded = AuthCluster::start(1).await;
    let (shell, direct) = (Shell::new(), url(&guarded.cluster));
    shell.write("token", guarded.token("nacos"));
    shell.write("secret", SECRET);
    let proxy = Proxy::start("/infra/quorate", guarded.cluster.client(0).address()).await;
    let mounted = format!("{}/infra/quorate", proxy.url);

    let data = guarded.cluster.nodes()[0].data_dir();
    let line = format!("user ls --server {mounted} --data-dir {}", data.display());
    assert!(shell.run(&line).await.expect_failure().contains("authentication required"));
    for (server, expected) in [
        (format!("{direct}/nacso"), format!("a Quorate server responds at {direct}\n")),
        (format!("{mounted}/x"), format!("a Quorate server responds at {mounted}\n")),
        (format!("{}/infra", proxy.url), "no Quorate API was found under /infra;".to_owned()),
    ] {
        let error = shell.run(&format!("user ls --server {server} --token-file ~/token")).await;
        assert!(!error.success && error.stderr.contains(&expected), "{server}: {error:?}");
    }
    assert!(!proxy.saw_credentials(), "neither the operator key nor a token was sent");

    for server in [format!("{direct}/nacos"), format!("{mounted}/"), format!("{mounted}/nacos")] {
        for (line, expected) in [
            ("config get dev/g/a --token-file ~/token", "x"),
            ("user ls --username nacos", "developer"),
            ("backup ~/backup --cluster-secret-file ~/secret", "state hash"),
            ("health --json", "\"ready\": true"),
        ] {
            let printed = shell.run_with_input(&format!("-s {server} {line}"), PASSWORD).await;
            assert!(
                printed.success && printed.stdout.contains(expected),
                "{server} {line}: {printed:?}"
            );
        }
    }
}

#[tokio::test]
async fn commands_work_with_another_context_path() {
    let source = Cluster::start_standalone(&Options::default()).await;
    let (shell, from) = (Shell::new(), url(&source));
    shell.write("content", "copied");
    shell.run(&format!("-s {from} namespace add dev")).await.expect_success();
    shell.run(&format!("-s {from} config publish dev/G/a.txt ~/content")).await.expect_success();
    for context in ["/conf", "/"] {
        let mut target = source.prepare_second(&Options::default().with("--context-path", context));
        target.start_all();
        let server = url(&target);
        let health = format!("-s {server} health");
        wait_until("readiness", READY_TIMEOUT, async || {
            shell.run(&health).await.success.then_some(())
        })
        .await;
        // The migration uses Nacos routes that exist only below the context path.
        shell.run(&format!("-s {server} migrate copy --from {from}/nacos")).await.expect_success();
        for server in [server.clone(), format!("{server}{context}")] {
            let content =
                shell.run(&format!("-s {server} config get dev/G/a.txt")).await.expect_success();
            assert_eq!(content.trim(), "copied");
            shell.run(&format!("-s {server} health")).await.expect_success();
        }
        assert!(shell.run(&format!("-s {server}/nacos status")).await.success);
        let error = shell.run(&format!("-s {server}/typo status")).await.expect_failure();
        assert!(error.contains("/typo is neither a reverse-proxy prefix nor the"), "{error}");
    }
}

#[tokio::test]
async fn health_checks_every_listed_server() {
    let node = Cluster::start_standalone(&Options::default()).await;
    let server = url(&node);
    quorate(&["health", "--http", &server]).await.expect_success();
    let both = format!("{server},127.0.0.1:1");
    let printed = quorate(&["health", "--server", &both, "--json"]).await;
    assert_eq!(printed.code, Some(1));
    let result: Value = serde_json::from_str(&printed.stdout).unwrap();
    let ready = [&result["ready"], &result["nodes"][0]["ready"], &result["nodes"][1]["ready"]];
    assert_eq!(json!(ready), json!([false, true, false]));
}

#[tokio::test]
#[ignore = "faults: waits for a lagging learner"]
async fn replace_waits_for_the_learner_to_catch_up() {
    let options = Options::default().long_write_deadline().stable_leader();
    let mut all = Cluster::start_standalone(&options).await;
    for _ in 0..2 {
        let at = all.add_node(&options);
        all.node(at).set_flag("--peers", "127.0.0.1:1");
        all.node(at).start();
        all.nodes()[at].wait_responding().await;
    }
    let [voter, learner] = [1, 2].map(|at| all.nodes()[at].peer());
    let added = cluster_command(all.client(0), &["add", &voter]).await.expect_success();
    assert!(added.ends_with(&format!(" at {voter} as a voter\n")), "{added}");
    cluster_command(all.client(0), &["add", &learner, "--learner"]).await.expect_success();

    // Put the learner more than 1,000 entries behind, which is the lag at which the leader no
    // longer considers it caught up.
    all.node(2).kill();
    let key = Key::new("key");
    for number in 0..1100 {
        all.client(0).publish(&key, &number.to_string()).await.acknowledged();
    }
    let error =
        cluster_command(all.client(0), &["replace", &voter, &learner, "--timeout", "1s"]).await;
    assert!(error.expect_failure().contains("waited 1s (--timeout)"));
    all.node(2).start();
    cluster_command(all.client(0), &["replace", &voter, &learner]).await.expect_success();
    let status = cluster_status(all.client(0)).await;
    let mut members = status["members"].as_array().unwrap().iter();
    assert!(members.any(|it| it["peer"] == *learner && it["isVoter"] == true), "{status}");
}
