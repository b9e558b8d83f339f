//! Tests of `quorate config revert`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::Cli;
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Client, Cluster, Key, on_terminal};

/// Writes `content` to each `NAMESPACE/GROUP/DATA-ID` in one revision, and returns that revision.
async fn apply(cli: &Cli, names: &[&str], content: &str) -> u64 {
    for name in names {
        cli.save(&format!("{content}/{name}"), content);
    }
    cli.json(&format!("apply -f ~/{content} --force")).await["revisions"][0].as_u64().unwrap()
}

#[tokio::test]
async fn rollback_changes_nothing_outside_namespace_and_group() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let revision = apply(&cli, &["qa/G/a", "qa/G/b"], "new").await;
    let id = cli.json("config history qa/G/a").await[0]["id"].take();
    let line = format!("config revert --revision {revision}");
    cli.fails(&format!("{line} -n prod"), r#"changed nothing in namespace "prod""#).await;
    cli.fails(&format!("{line} -n qa -g H"), r#"namespace "qa", group "H""#).await;
    cli.fails(&format!("config revert --id {id} -n prod --force"), "such as qa/G/a").await;
    let plan = cli.ok(&format!("{line} --dry-run")).await;
    assert_eq!(plan, "delete  qa/G/a\ndelete  qa/G/b\ndry run: 2 configurations would change\n");
    assert_eq!(cli.json("config list -n qa").await.as_array().unwrap().len(), 2);

    let result = cli.json(&format!("{line} -n qa")).await;
    assert!(result["changes"] == 2 && result["revision"].as_u64() > Some(revision), "{result}");
    assert_eq!(result["plan"][1]["name"], "qa/G/b");
    assert_eq!(cli.json("config list").await, json!([]));
    cli.fails("config revert --revision 9999", "not in the history").await;
    cli.fails("config revert --id 9999 --dry-run", "not in the history").await;
}

#[tokio::test]
async fn rollback_reverts_selected_part_of_revision_with_metadata() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    for name in ["prod/G/updated", "prod/G/deleted"] {
        cli.publish(&format!("{name} --type yaml --tags x,y --description d --app shop"), "old")
            .await;
    }
    let publish = |namespace, data_id| {
        json!({"publish": {"namespace": namespace, "group": "G", "dataId": data_id,
            "content": "new", "type": "text", "tags": "z", "app": "other"}})
    };
    let remove = json!({"remove": {"namespace": "prod", "group": "G", "dataId": "deleted"}});
    let changes = json!({"changes":
        [publish("prod", "updated"), publish("prod", "created"), remove, publish("qa", "other")]});
    let response = cluster.client(0).post_json("/quorate/v1/changes", &changes.to_string()).await;
    let revision = response.unwrap().revision();

    let out = cli.ok(&format!("config revert --revision {revision} -n prod")).await;
    for line in ["restore   prod/G/updated", "recreate  prod/G/deleted", "skipping 1 configuration"]
    {
        assert!(out.contains(line), "{out}");
    }
    for name in ["prod/G/updated", "prod/G/deleted"] {
        let config = cli.json(&format!("config get {name}")).await;
        let fields = ["content", "type", "configTags", "desc", "appName"];
        assert_eq!(
            fields.map(|key| config[key].as_str().unwrap()),
            ["old", "yaml", "x,y", "d", "shop"]
        );
    }
    cli.fails("config get prod/G/created", "not found").await;
    assert_eq!(cli.ok("config get qa/G/other").await, "new");
}

#[tokio::test]
async fn rollback_overwrites_later_change_only_with_force() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    apply(&cli, &["qa/G/a", "prod/G/a"], "first").await;
    let revision = apply(&cli, &["qa/G/a", "prod/G/a"], "second").await;
    cli.publish("qa/G/a", "third").await;
    for flags in ["--yes", "--dry-run", "-n qa"] {
        let line = format!("config revert --revision {revision} {flags}");
        cli.fails(&line, "qa/G/a changed afterward. Use --force").await;
    }
    let out = cli.ok(&format!("config revert --revision {revision} --force")).await;
    assert_eq!(out.matches("overwrites a later change").count(), 1, "{out}");
    assert_eq!(cli.ok("config get qa/G/a").await, "first");
}

#[tokio::test]
async fn to_revision_restores_what_get_prints() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let before = cli.publish("unrelated", "x").await;
    let first = cli.publish("a", "1\n").await;
    let second = cli.publish("a", "2\n").await;
    let between = cli.publish("unrelated", "y").await;
    let third = cli.publish("a", "3\n").await;
    let deleted = cli.json("config rm a").await["revision"].as_u64().unwrap();
    for (revision, content) in [(third, "3\n"), (first, "1\n"), (between, "2\n")] {
        assert_eq!(cli.ok(&format!("config get a --revision {revision}")).await, content);
        cli.ok(&format!("config revert a --to-revision {revision}")).await;
        assert_eq!(cli.ok("config get a").await, content);
    }
    let plan = cli.ok(&format!("config revert a --to-revision {first} --dry-run")).await;
    assert!(plan.contains("-2\n+1\n"), "{plan}");
    assert_eq!(cli.json(&format!("config revert a --to-revision {second}")).await["changes"], 0);
    for revision in [before, deleted] {
        cli.fails(&format!("config revert a --to-revision {revision}"), "did not exist").await;
    }
    Cli::check(&cli.run("config revert a --revision 1", "").await, 2, "NAME --to-revision N");
    assert_eq!(cli.run("config revert --id 1 --to-revision 1", "").await.code, Some(2));
}

/// Forwards connections to a node, and calls `inspect` with the bytes of the requests before it
/// forwards them.
async fn forward<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    node: Client,
    inspect: impl Fn(String) -> F + Clone + Send + 'static,
) {
    let mut connections = JoinSet::new();
    loop {
        let (client, _) = listener.accept().await.unwrap();
        let server = TcpStream::connect(node.address()).await.unwrap();
        let (mut requests, mut to_client) = client.into_split();
        let (mut responses, mut to_server) = server.into_split();
        connections
            .spawn(async move { drop(tokio::io::copy(&mut responses, &mut to_client).await) });
        let inspect = inspect.clone();
        connections.spawn(async move {
            let mut bytes = vec![0; 16 << 10];
            while let Ok(length @ 1..) = requests.read(&mut bytes).await {
                let inspection = inspect(String::from_utf8_lossy(&bytes[..length]).into_owned());
                inspection.await;
                to_server.write_all(&bytes[..length]).await.unwrap();
            }
        });
    }
}

/// Returns a CLI whose requests go through [`forward`], and the task that runs it.
async fn behind_proxy<F: Future<Output = ()> + Send + 'static>(
    cluster: &Cluster,
    inspect: impl Fn(String) -> F + Clone + Send + 'static,
) -> (Cli, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    let mut proxy = JoinSet::new();
    proxy.spawn(forward(listener, cluster.client(0).clone(), inspect));
    (Cli { server, ..Cli::new(cluster) }, proxy)
}

#[tokio::test]
async fn revert_and_restore_send_no_request_per_change() {
    let cluster = Cluster::start(1).await;
    cluster.wait_for_feature_level().await;
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&requests);
    let (cli, _proxy) = behind_proxy(&cluster, move |text| {
        counter.fetch_add(text.matches(" HTTP/1.1\r\n").count(), Ordering::Relaxed);
        async {}
    })
    .await;
    let count = async |line: String, expected: &str| {
        requests.store(0, Ordering::Relaxed);
        let output = cli.ok(&line).await;
        assert!(output.contains(expected), "{line}: {output}");
        requests.load(Ordering::Relaxed)
    };
    let mut reverts = Vec::new();
    let mut restores = Vec::new();
    for size in [1, 30, 999] {
        let namespace = format!("n{size}");
        let write = async |content: &str| {
            let publish = |namespace: &str, number: usize| {
                json!({"publish": {"namespace": namespace, "group": "G",
                    "dataId": format!("c{number}"), "content": content}})
            };
            let mut changes: Vec<_> = (0..size).map(|number| publish(&namespace, number)).collect();
            changes.push(publish("other", size));
            let body = json!({"changes": changes}).to_string();
            cluster.client(0).post_json("/quorate/v1/changes", &body).await.unwrap().revision()
        };
        let old = write("old").await;
        let backup = format!("~/{namespace}.backup");
        cli.ok(&format!("backup --out {backup}")).await;
        let new = write("new").await;
        let restore = format!("config restore -n {namespace} --dry-run");
        let omitted = if size == 30 { "omitted 10 diffs" } else { "+old" };
        restores.push([
            count(format!("{restore} --to {old}"), omitted).await,
            count(format!("{restore} --from {backup}"), "+old").await,
        ]);
        let revert = format!("config revert --revision {new} -n {namespace}");
        reverts.push([
            count(format!("{revert} --dry-run"), &format!("dry run: {size} config")).await,
            count(revert, "skipping 1 configuration").await,
        ]);
        assert_eq!(cli.ok(&format!("config get {namespace}/G/c{}", size - 1)).await, "old");
    }
    assert!(reverts[0][1] >= 2 && reverts.iter().all(|it| *it == reverts[0]), "{reverts:?}");
    // A restore from a backup also lists the namespace, in pages.
    assert!(restores[2][0] == restores[1][0] && restores[2][1] < 30, "{restores:?}");
}

#[tokio::test]
async fn to_revision_keeps_change_made_after_plan() {
    let cluster = Cluster::start(1).await;
    let (client, key) = (cluster.client(0), Key::new("a"));
    let first = client.publish(&key, "1").await.acknowledged();
    client.publish(&key, "2").await.acknowledged();
    let node = client.clone();
    let (cli, _proxy) = behind_proxy(&cluster, move |text| {
        let node = node.clone();
        async move {
            if text.starts_with("POST /quorate/v1/changes/rollback ") {
                node.publish(&Key::new("a"), "concurrent").await.acknowledged();
            }
        }
    })
    .await;

    let line = format!("config revert G/a --to-revision {first}");
    cli.fails(&line, "changed after the plan was made").await;
    assert_eq!(client.read(&key).await.as_deref(), Some("concurrent"));
    client.remove(&key).await.acknowledged();
    cli.fails(&line, "changed after the plan was made").await;
    assert_eq!(client.read(&key).await.as_deref(), Some("concurrent"));

    let whole = json!({"revision": first, "force": true, "expectedRevision": 1}).to_string();
    let response = client.post_json("/quorate/v1/changes/rollback", &whole).await.unwrap();
    assert!(response.status == 400 && response.text().contains("requires history"), "{response:?}");
}

#[tokio::test]
async fn rollback_never_shows_incomplete_plan() {
    let auth_cluster = AuthCluster::start(1).await;
    admin_ok(&auth_cluster.cluster, &["role", "grant", "developer", "prod:*:*", "w"]).await;
    let (admin, dev) =
        (Cli::logged_in(&auth_cluster, "nacos"), Cli::logged_in(&auth_cluster, "dev"));
    let revision = apply(&admin, &["dev/G/x", "prod/G/x"], "new").await;
    let line = format!("config revert --revision {revision}");
    dev.fails(&format!("{line} --dry-run"), "cannot list all changes").await;
    let own = dev.ok(&format!("{line} -n dev --dry-run")).await;
    assert!(own.contains("skipping 1 configuration") && !own.contains("prod"), "{own}");
    Cli::check(&dev.run(&line, "").await, 0, "configurations that you cannot read");
    admin.fails("config get prod/G/x", "not found").await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "system: needs script from util-linux"]
async fn rollback_on_terminal_does_only_what_was_confirmed() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let first = cli.publish("a", "1").await;
    cli.publish("a", "2").await;
    let (success, output) = on_terminal("config revert a", &cli.variables(), async {}, "\n").await;
    assert!(!success && output.contains("restore  public/DEFAULT_GROUP/a"), "{output}");
    assert_eq!(cli.ok("config get a").await, "2");

    let line = format!("config revert a --to-revision {first}");
    let (success, output) =
        on_terminal(&line, &cli.variables(), cli.publish("a", "3"), "y\n").await;
    assert!(!success && output.contains("changed after the plan was made"), "{output}");
    assert_eq!(cli.ok("config get a").await, "3");

    let (success, output) = on_terminal(&line, &cli.variables(), async {}, "y\n").await;
    assert!(success && output.contains("[y/N]"), "{output}");
    assert_eq!(cli.ok("config get a").await, "1");
    let (success, output) =
        on_terminal("config revert a --yes", &cli.variables(), async {}, "n\n").await;
    assert!(success && !output.contains("[y/N]"), "{output}");
    assert_eq!(cli.ok("config get a").await, "3");
}

#[tokio::test]
async fn version_at_revision_distinguishes_trimmed_from_absent() {
    let cluster = Cluster::start(1).await;
    cluster.wait_for_feature_level().await;
    let (cli, client) = (Cli::new(&cluster), cluster.client(0));
    let (recreated, quiet) = (Key::new("recreated"), Key::new("quiet"));
    let first = client.publish(&recreated, "first").await.acknowledged();
    client.remove(&recreated).await.acknowledged();
    let quiet_at = client.publish(&quiet, "quiet").await.acknowledged();
    // A config retains 100 entries. The oldest of `recreated` becomes its second creation, and
    // `quiet` keeps only those of its gray release.
    let gray = "/nacos/v1/cs/configs?group=G&dataId=quiet&tag=blue&content=";
    for number in 0..100 {
        client.publish(&recreated, &number.to_string()).await.acknowledged();
        assert_eq!(client.call("POST", &format!("{gray}{number}")).await.unwrap().text(), "true");
    }
    for command in ["get G/recreated --revision", "revert G/recreated --to-revision"] {
        cli.fails(&format!("config {command} {first}"), "part of its history was trimmed").await;
    }
    assert_eq!(cli.ok(&format!("config get G/quiet --revision {quiet_at}")).await, "quiet");

    let before = cli.publish("unrelated", "x").await;
    cli.publish("G/new", "x").await;
    let absent = cli.run(&format!("config get G/new --revision {before}"), "").await;
    let absent = absent.expect_failure();
    assert!(absent.contains("did not exist") && !absent.contains("trimmed"), "{absent}");
    cli.fails("config get G/new --revision 99999", "the latest revision is").await;
}
