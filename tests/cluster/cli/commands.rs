//! Everyday CLI workflows, from the command that a user types to its output.

use std::fs;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::Value;
use tokio::task::JoinSet;

use super::migrate_fixture::start_mock_server;
use crate::harness::{
    Cluster, CommandOutput, Key, ListenEntry, Options, READY_TIMEOUT, quorate_with, wait_until,
};

/// A node and a CLI user with an empty home directory.
struct CliSession {
    cluster: Cluster,
    home: tempfile::TempDir,
}

impl CliSession {
    async fn new() -> Self {
        Self { cluster: Cluster::start(1).await, home: tempfile::tempdir().unwrap() }
    }

    async fn run_with(&self, line: &str, env_vars: &[(&str, &str)], input: &str) -> CommandOutput {
        let server = format!("http://{}", self.cluster.client(0).address());
        let data = self.cluster.nodes()[0].data_dir();
        let home = self.home.path().to_str().unwrap();
        let own = [("QUORATE_SERVER", &*server), ("QUORATE_DATA_DIR", data.to_str().unwrap())];
        let env = [&own[..], &[("HOME", home), ("XDG_CONFIG_HOME", home)], env_vars].concat();
        let line = line.replace('~', home);
        quorate_with(&line.split(' ').collect::<Vec<_>>(), &env, input).await
    }

    async fn run(&self, line: &str) -> String {
        self.run_with(line, &[], "").await.expect_success()
    }

    fn write_file(&self, path: &str, bytes: &[u8]) {
        let path = self.home.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

#[tokio::test]
async fn mistyped_data_dir_selects_no_other_node() {
    let home = tempfile::tempdir().unwrap();
    let (home, missing) = (home.path().to_str().unwrap(), home.path().join("missing"));
    let words = ["config", "list", "--data-dir", missing.to_str().unwrap()];
    let output = quorate_with(&words, &[("HOME", home), ("XDG_CONFIG_HOME", home)], "").await;
    assert_eq!(output.code, Some(1));
    assert!(output.stderr.contains("no node was started in"), "{output:?}");
}

#[tokio::test]
async fn config_commands_publish_edit_and_roll_back() {
    let cli = CliSession::new().await;
    // A Windows editor adds a byte order mark and CRLF.
    cli.write_file("app.yaml", b"\xef\xbb\xbfa: 1\r\nb: 2\r\n");
    let line = "config publish app.yaml ~/app.yaml --tags x,y --description first";
    assert!(cli.run(line).await.starts_with("created public/DEFAULT_GROUP/app.yaml"));
    assert_eq!(cli.run("config get app.yaml").await, "a: 1\nb: 2\n");
    assert!(cli.run("config publish app.yaml ~/app.yaml").await.contains("is unchanged"));

    let shown = cli
        .run_with("config publish app.yaml --dry-run", &[], "a: 1\nb: 3\n")
        .await
        .expect_success();
    assert!(shown.contains("-b: 2\n+b: 3\n") && shown.contains("0 clients"), "{shown}");
    assert_eq!(cli.run("config get app.yaml").await, "a: 1\nb: 2\n", "nothing was written");
    let edited = [("EDITOR", "sed -i s/2/4/")];
    cli.run_with("config edit app.yaml --yes", &edited, "").await.expect_success();
    let stored = cli.run("config get app.yaml --json").await;
    let stored: serde_json::Value = serde_json::from_str(&stored).unwrap();
    assert_eq!(stored["content"], "a: 1\nb: 4\n");
    assert_eq!(
        (&stored["configTags"], &stored["desc"], &stored["type"]),
        (&"x,y".into(), &"first".into(), &"yaml".into())
    );

    let differing = cli.run_with("config diff app.yaml --file ~/app.yaml", &[], "").await;
    assert!(!differing.success && differing.stdout.contains("-b: 4\n+b: 2\n"), "{differing:?}");
    assert!(cli.run("config search B:").await.contains("app.yaml:2:"));
    assert_eq!(cli.run("config history app.yaml").await.lines().count(), 3);
    cli.run("config revert app.yaml").await;
    assert_eq!(cli.run("config get app.yaml").await, "a: 1\nb: 2\n");
    cli.run("config rm app.yaml").await;
    let absent = cli.run_with("config get app.yaml", &[], "").await.expect_failure();
    let expected = r#""app.yaml" not found in namespace "public", group "DEFAULT_GROUP""#;
    assert!(absent.contains(expected), "{absent}");
    // Standard input cannot supply both the password and the content.
    for line in ["publish app.yaml", "diff app.yaml --file -"] {
        let line = format!("config {line} --username eve");
        let error = cli.run_with(&line, &[], "a: 1\nb: 2\n").await.expect_failure();
        assert!(error.contains("pass the content with --file"), "{error}");
    }
}

/// A command can run for longer than its token is valid.
#[tokio::test]
async fn cli_logs_in_again_when_token_expires() {
    let logins = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&logins);
    let server = start_mock_server(move |_, path| {
        let is_login = path.ends_with("/login");
        let before = counted.fetch_add(usize::from(is_login), Ordering::Relaxed);
        ready(match before {
            _ if is_login => (200, r#"{"accessToken":"token"}"#.into()),
            1 => (403, "token expired!".into()),
            _ => (200, r#"{"data":{"content":"a: 1"}}"#.into()),
        })
    })
    .await;
    let args = ["config", "get", "a", "--server", &server, "--username", "eve"];
    assert_eq!(quorate_with(&args, &[], "password\n").await.expect_success(), "a: 1");
    assert_eq!(logins.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn apply_counts_listeners_of_other_nodes_and_reports_a_silent_one() {
    let mut cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    let home = tempfile::tempdir().unwrap();
    let group = home.path().join("public/G");
    fs::create_dir_all(&group).unwrap();
    for name in ["a", "b"] {
        fs::write(group.join(name), "1").unwrap();
    }
    let listener = cluster.client(followers[0]).clone();
    let mut polls = JoinSet::new();
    polls.spawn(listener.poll(&[ListenEntry::absent(&Key::new("a"))], Duration::from_secs(120)));
    wait_until("a held poll", READY_TIMEOUT, async || {
        (listener.held_polls().await == 1).then_some(())
    })
    .await;
    cluster.node(followers[1]).kill();
    let server = format!("http://{}", cluster.client(leader).address());
    let args = ["apply", "-f", home.path().to_str().unwrap(), "--dry-run", "--server", &server];
    let plan = quorate_with(&args, &[], "").await.expect_success();
    assert!(plan.contains("+ public/G/a (1 listener)\n"), "{plan}");
    assert!(plan.contains("+ public/G/b\n") && plan.contains("a node is unreachable"), "{plan}");
}

#[tokio::test]
async fn config_history_shows_and_restores_versions() {
    let cli = CliSession::new().await;
    let publish = async |content: &str| {
        let output = cli.run_with("config publish a.json --json --force", &[], content).await;
        let response: Value = serde_json::from_str(&output.stdout).unwrap();
        (response["revision"].as_u64().unwrap(), output.stderr)
    };
    let (first, stderr_text) = publish("{\"a\": 1}").await;
    assert_eq!(stderr_text, "");
    let (_, stderr_text) = publish("{\"a\": 2").await;
    assert!(stderr_text.contains("a.json: line 1, column"), "{stderr_text}");
    assert_eq!(cli.run(&format!("config get a.json --revision {first}")).await, "{\"a\": 1}");
    let last = cli.run_with("config diff a.json", &[], "").await;
    assert_eq!(last.code, Some(1));
    assert!(last.stdout.contains("-{\"a\": 1}") && last.stdout.contains("+{\"a\": 2"), "{last:?}");

    let output = cli.run("config revert a.json").await;
    assert!(output.contains("reverted the last change to public/DEFAULT_GROUP/a.json"), "{output}");
    let same = cli.run(&format!("config diff a.json --revision {first}")).await;
    assert_eq!(same, "");
    // Comparing a config with itself is an error, because the user probably meant a file with the
    // same name.
    let itself = cli.run_with("config diff a.json a.json", &[], "").await;
    assert_eq!(itself.code, Some(2), "nothing was compared");
    assert!(itself.stderr.contains("to compare with a file, use --file"), "{itself:?}");
    let removed = cli.run("config rm a.json").await;
    let last = removed.trim().rsplit(' ').next().unwrap();
    let at = format!("config get a.json --revision {last}");
    let gone = cli.run_with(&at, &[], "").await.expect_failure();
    assert!(gone.contains(&format!("did not exist at revision {last}")), "{gone}");
    let later = cli.run_with("config get a.json --revision 999999", &[], "").await.expect_failure();
    assert!(later.contains("revision 999999 does not exist"), "{later}");
    let early = cli.run_with("config get a.json --revision 1", &[], "").await.expect_failure();
    assert!(early.contains("did not exist at revision 1"), "{early}");
}

#[tokio::test]
async fn apply_and_import_sync_a_directory() {
    let cli = CliSession::new().await;
    cli.cluster.wait_for_feature_level().await;
    cli.write_file("tree/dev/orders/db.properties", b"url=a\n");
    cli.write_file("tree/dev/orders/app.yaml", "name: Bücher\n".as_bytes());
    cli.write_file("tree/about.toml", b"['dev/orders/app.yaml']\ndescription = 'the shop'\n");
    let plan = cli.run("apply -f ~/tree --dry-run").await;
    assert!(plan.contains("+url=a") && plan.contains("2 changes would be made"), "{plan}");
    assert_eq!(cli.run("config ls").await.lines().count(), 1, "nothing was written");
    cli.run("apply -f ~/tree").await;
    assert_eq!(cli.run("apply -f ~/tree --prune").await, "no changes\n");

    let other = "config publish dev/orders/other.txt";
    cli.run_with(other, &[], "x").await.expect_success();
    cli.write_file("tree/dev/orders/db.properties", b"url=b\n");
    let output = cli.run("apply -f ~/tree --prune --force").await;
    for want in ["-url=a\n+url=b\n", "- dev/orders/other.txt\n", "\n-x\n", "2 changes at revision"]
    {
        assert!(output.contains(want), "{output}");
    }
    // `quorate apply` wrote all its changes in one revision, so one rollback reverts them all.
    let (_, undo) = output.trim().rsplit_once("to undo, run: quorate ").unwrap();
    cli.run(undo).await;
    assert_eq!(cli.run("config get dev/orders/other.txt").await, "x");

    cli.run("config export ~/copy -n dev").await;
    let copy = |path: &str| fs::read_to_string(cli.home.path().join("copy").join(path)).unwrap();
    assert_eq!(copy("dev/orders/db.properties"), "url=a\n");
    assert!(copy("about.toml").contains("the shop"));
    cli.write_file("copy/dev/orders/gbk.txt", b"\xb2\xe2");
    let error = cli.run_with("config import ~/copy", &[], "").await.expect_failure();
    assert!(error.contains("gbk.txt") && error.contains("with --encoding"), "{error}");
    cli.write_file("copy/dev/orders/app.yaml", "name: 书\n".as_bytes());
    cli.run("config import ~/copy --encoding gbk --overwrite").await;
    assert_eq!(cli.run("config get dev/orders/gbk.txt").await, "测");
    assert_eq!(cli.run("config get dev/orders/app.yaml").await, "name: 书\n", "it is UTF-8");
    cli.write_file("copy/dev/orders/menu.txt", "café".as_bytes());
    let import = "config import ~/copy --encoding gbk --overwrite";
    let error = cli.run_with(import, &[], "").await.expect_failure();
    assert!(error.contains("menu.txt") && error.contains("byte order mark"), "{error}");
    cli.write_file("copy/dev/orders/menu.txt", "\u{feff}café".as_bytes());
    cli.run(import).await;
    assert_eq!(cli.run("config get dev/orders/menu.txt").await, "café");

    cli.write_file("wrong/dev/orders/a b.txt", b"1");
    let error = cli.run_with("apply -f ~/wrong", &[], "").await.expect_failure();
    assert!(error.contains("dev/orders/a b.txt") && error.contains("use only letters"), "{error}");
    cli.write_file("wrong/dev/orders/a b.txt", b"");
    cli.write_file("rules/dev/QUORATE/validation.json", br#"{"wellFormed": ["json"]}"#);
    cli.run("apply -f ~/rules").await;
    cli.write_file("broken/dev/orders/a.json", b"{");
    cli.write_file("broken/prod/orders/a.txt", b"1");
    for line in ["apply -f ~/broken --dry-run", "config import ~/broken --dry-run"] {
        let dry = cli.run_with(line, &[], "").await;
        assert_eq!(dry.code, Some(1), "{dry:?}");
        assert!(dry.stdout.contains("the server would reject:\n  dev/orders/a.json: "), "{dry:?}");
    }
    let chosen = cli.run("apply -f ~/broken -n prod").await;
    assert!(
        chosen.contains("+ prod/orders/a.txt") && chosen.contains("made 1 change "),
        "{chosen}"
    );
    let other = cli.run_with("apply -f ~/broken -n staging", &[], "").await.expect_failure();
    assert!(other.contains("no directory for the namespace staging"), "{other}");
    fs::create_dir(cli.home.path().join("empty")).unwrap();
    let error = cli.run_with("apply -f ~/empty --prune", &[], "").await.expect_failure();
    assert!(error.contains("empty contains no configuration files"), "{error}");
}

#[tokio::test]
async fn service_and_namespace_commands_change_state() {
    let cli = CliSession::new().await;
    cli.run("namespace add dev --name Development").await;
    assert!(cli.run("namespace ls").await.contains("Development"));
    let absent = cli.run_with("namespace rm dve", &[], "").await.expect_failure();
    assert!(absent.contains("dve"), "{absent}");
    let wrong = cli.run_with("namespace add a.b", &[], "").await.expect_failure();
    assert!(wrong.contains("Valid characters: letters, digits, _ and -"), "{wrong}");
    cli.run_with("config publish dev/G/a", &[], "1").await.expect_success();
    let error = cli.run_with("namespace rm dev", &[], "").await.expect_failure();
    assert!(error.contains("it still has configurations"), "{error}");
    cli.run("namespace rm dev --force").await;

    for port in [8080, 8081] {
        let path = format!("/nacos/v1/ns/instance?serviceName=orders&ip=127.0.0.1&port={port}");
        assert_eq!(cli.cluster.client(0).call("POST", &path).await.unwrap().status, 200);
    }
    assert!(cli.run("service ls").await.contains("public/DEFAULT_GROUP/orders"));
    cli.run("service disable orders 127.0.0.1:8080").await;
    cli.run("service weight orders 2.5 127.0.0.1:8081").await;
    let shown = cli.run("service show orders").await;
    let line = |port: &str| shown.lines().find(|line| line.contains(port)).unwrap().to_owned();
    let args = |line: String| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(args(line(":8080"))[2..5], ["yes", "no", "1.0"]);
    assert_eq!(args(line(":8081"))[2..5], ["yes", "yes", "2.5"]);
    let path = "/nacos/v1/ns/instance?serviceName=six&ip=%5B2001:db8::1%5D&port=80";
    assert_eq!(cli.cluster.client(0).call("POST", path).await.unwrap().status, 200);
    cli.run("service disable six [2001:db8::1]:80").await;
    assert!(cli.run("service ls --address [2001:db8::1]:80").await.contains("six"));
    let error = cli.run_with("service enable orders 127.0.0.1:1", &[], "").await.expect_failure();
    assert!(error.contains("no instance at 127.0.0.1:1"), "{error}");
}

#[tokio::test]
async fn import_reads_consul_and_nacos_exports() {
    let cli = CliSession::new().await;
    cli.write_file("consul.json", br#"[{"key":"config/orders/db.url","flags":0,"value":"YQ=="}]"#);
    let output = cli.run("config import ~/consul.json --prefix config -n dev").await;
    assert!(output.contains("+ dev/orders/db.url"), "{output}");
    assert_eq!(cli.run("config get dev/orders/db.url").await, "a");

    // A ZIP archive as the Nacos console exports it.
    let export = "/nacos/v1/cs/configs?exportV2=true&tenant=dev&group=&appName=&ids=";
    let archive = cli.cluster.client(0).get_path(export).await.unwrap();
    cli.write_file("export.zip", &archive.body);
    cli.run("config import ~/export.zip -n copy").await;
    assert_eq!(cli.run("config get copy/orders/db.url").await, "a");
}
