//! Situations in which a migration must not lose, revert or hide a change.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::TaskTracker;

use super::{
    Follow, LOGIN, NAMESPACES, assert_both, assert_contents, config, content, full_pass, publish,
    publish_beta, with_faults,
};
use crate::cli::migrate_fixture::{MigrationFixture, call};
use crate::harness::{Client, READY_TIMEOUT, quorate_with, within};

#[tokio::test]
async fn follow_keeps_listed_configs_when_reads_report_them_missing() {
    let (migration, faults) = with_faults().await;
    publish(migration.old.client(0), "a", "1").await;
    publish_beta(migration.old.client(0), "a", "beta-content").await;
    migration.run(&format!("copy FROM {}", LOGIN.join(" "))).await.expect_success();
    for (body, line) in [("config data not exist", "deletion deferred"), ("", "cannot sync item")] {
        faults.lock().responses = vec![("dataId=a&", 404, body, usize::MAX)];
        let log = Follow::once(&migration, &LOGIN).await;
        assert!(log.contains(line) && !log.contains("deleted in"), "{log}");
        assert_contents(&migration, "a", [Some("1"); 2]).await;
        assert_both(&migration, &config("a&beta=true"), "beta-content", true).await;
    }
}

#[tokio::test]
async fn export_and_apply_skip_the_baseline() {
    let migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    publish(nacos, "a", "good").await;
    migration.run("copy FROM").await.expect_success();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    let server = format!("http://{}", quorate.address());
    let data_dir = migration.new.nodes()[0].data_dir().to_str().unwrap().to_owned();
    let env_vars = [("QUORATE_SERVER", server.as_str()), ("QUORATE_DATA_DIR", data_dir.as_str())];
    quorate_with(&["config", "export", path], &env_vars, "").await.expect_success();
    let reserved = directory.path().join("public/QUORATE");
    assert!(directory.path().join("public/G/a").exists() && !reserved.exists());

    // A stored export can contain `migration.json`, the saved state of `migrate follow`.
    let state = "/nacos/v1/cs/configs?dataId=migration.json&group=QUORATE";
    let old_state = call(quorate, "GET", state).await;
    std::fs::create_dir(&reserved).unwrap();
    std::fs::write(reserved.join("migration.json"), old_state).unwrap();
    publish(nacos, "a", "bad").await;
    Follow::once(&migration, &[]).await;
    let current_state = call(quorate, "GET", state).await;
    let applied = quorate_with(&["apply", "--force", "-f", path], &env_vars, "").await;
    let warning = "skipped public/QUORATE/migration.json";
    assert!(applied.success && applied.stderr.contains(warning), "{applied:?}");
    assert_eq!(call(quorate, "GET", state).await, current_state);
    Follow::once(&migration, &[]).await;
    assert_contents(&migration, "a", [Some("good"); 2]).await;
}

#[tokio::test]
async fn repeated_copy_leaves_uncopied_changes_to_follow() {
    let migration = MigrationFixture::new().await;
    let nacos = migration.old.client(0);
    let create = "customNamespaceId=dev&namespaceName=dev&namespaceDesc=first";
    call(nacos, "POST", &format!("{NAMESPACES}?{create}")).await;
    migration.run("copy FROM").await.expect_success();
    let update = "namespace=dev&namespaceShowName=dev&namespaceDesc=second";
    call(nacos, "PUT", &format!("{NAMESPACES}?{update}")).await;
    migration.run("copy FROM").await.expect_success();
    Follow::once(&migration, &[]).await;
    assert_both(&migration, NAMESPACES, "second", true).await;
}

#[tokio::test]
async fn finish_verifies_every_namespace_in_the_baseline() {
    let migration = MigrationFixture::new().await;
    let nacos = migration.old.client(0);
    publish(nacos, "a&tenant=dev", "1").await;
    migration.run("copy FROM").await.expect_success();
    call(nacos, "DELETE", &config("a&tenant=dev")).await;
    let finished = migration.run("finish FROM --namespaces public").await;
    assert!(!finished.success && finished.stdout.contains("dev/G/a"), "{finished:?}");
}

/// Relays a connection to Quorate until Quorate has the config `a`, and then responds with an error.
async fn relay_until_written(mut client: TcpStream, quorate: Client) -> std::io::Result<()> {
    let mut server = TcpStream::connect(quorate.address()).await?;
    let (mut from_server, mut to_server) = server.split();
    let (mut from_client, mut to_client) = client.split();
    let requests = async {
        let mut buffer = vec![0_u8; 1 << 16];
        loop {
            let length = from_client.read(&mut buffer).await?;
            if length == 0 || content(&quorate, "a").await.is_some() {
                return Ok::<(), std::io::Error>(());
            }
            to_server.write_all(&buffer[..length]).await?;
        }
    };
    let result = tokio::select! {
        result = requests => result,
        result = tokio::io::copy(&mut from_server, &mut to_client) => result.map(drop),
    };
    result?;
    let response = "HTTP/1.1 500 Error\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    to_client.write_all(response.as_bytes()).await
}

#[tokio::test]
async fn follow_syncs_a_deletion_after_an_interrupted_copy() {
    let migration = MigrationFixture::new().await;
    let nacos = migration.old.client(0);
    publish(nacos, "a", "1").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let line = format!("--server http://{} copy FROM", listener.local_addr().unwrap());
    let (address, tasks) = (migration.new.client(0).address(), TaskTracker::new());
    tasks.clone().spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tasks.spawn(relay_until_written(stream, Client::new(address)));
        }
    });
    migration.run(&line).await.expect_failure();
    assert_contents(&migration, "a", [Some("1"); 2]).await;

    call(nacos, "DELETE", &config("a")).await;
    Follow::once(&migration, &[]).await;
    assert_contents(&migration, "a", [None; 2]).await;
}

#[tokio::test]
async fn follow_exits_when_every_read_keeps_failing() {
    let (migration, faults) = with_faults().await;
    for number in 0..10 {
        publish(migration.old.client(0), &format!("k{number}"), "1").await;
    }
    let mut follow = Follow::start(&migration, &[&LOGIN[..], &["--fail-after", "1s"]].concat());
    full_pass(&migration).await;
    faults.lock().responses =
        ["show=all", "beta=true"].map(|path| (path, 500, "database error", usize::MAX)).to_vec();
    let status = within("the exit of follow", READY_TIMEOUT, follow.child.wait()).await.unwrap();
    assert_eq!(status.code(), Some(1));
    assert!(follow.log().contains("cannot read any item"), "{}", follow.log());
}
