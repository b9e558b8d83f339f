//! A migration does not mix the data of its Nacos cluster with data from elsewhere.

use super::{Follow, assert_contents, content, publish};
use crate::cli::migrate_fixture::{MigrationFixture, start_mock_server};
use crate::harness::{Client, Options, READY_TIMEOUT, within};

/// Runs `follow`, which must fail at its start, and returns its error.
async fn follow_error(migration: &MigrationFixture) -> String {
    within("the exit of follow", READY_TIMEOUT, migration.run("follow FROM")).await.expect_failure()
}

/// Returns a `mysql --batch` file with one config. `data_key` can be empty.
fn dump(data_id: &str, data_key: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    let header = "data_id\tgroup_id\ttenant_id\tencrypted_data_key\tc_desc\tcontent";
    let rows = format!("{header}\n{data_id}\tG\t\t{data_key}\t\t1\n");
    std::fs::write(file.path(), rows).unwrap();
    file
}

#[tokio::test]
async fn other_cluster_is_rejected_until_finish() {
    let mut migration = MigrationFixture::new().await;
    publish(migration.old.client(0), "a", "production").await;
    migration.run("copy FROM").await.expect_success();
    let mut staging = migration.old.prepare_second(&Options::default());
    staging.start_all();
    staging.wait_ready().await;
    publish(staging.client(0), "a", "staging").await;

    let other = format!("http://{}", staging.client(0).address());
    let first = std::mem::replace(&mut migration.from, other);
    for error in [
        migration.run("plan FROM").await.expect_failure(),
        migration.run("copy FROM --replace").await.expect_failure(),
        follow_error(&migration).await,
    ] {
        assert!(error.contains(&format!("migration from {first} is not finished")), "{error}");
    }
    assert_eq!(content(migration.new.client(0), "a").await.as_deref(), Some("production"));

    migration.run(&format!("finish --from {first}")).await.expect_success();
    migration.run("copy FROM").await.expect_success();
}

#[tokio::test]
async fn same_cluster_needs_force_only_once_for_a_new_address() {
    let mut migration = MigrationFixture::new().await;
    let address = migration.old.client(0).address();
    publish(migration.old.client(0), "a", "1").await;
    let proxy = start_mock_server(move |method, path| async move {
        let path = path.strip_prefix("/mounted").unwrap_or(&path);
        let response = Client::new(address).call(&method, path).await.unwrap();
        (response.status, response.body)
    })
    .await;
    migration.run("copy FROM").await.expect_success();
    for from in [format!("{address}/nacos/"), format!("http://{address},{proxy}")] {
        migration.run(&format!("plan --from {from}")).await.expect_success();
    }
    // Behind a reverse proxy, another path can be another cluster.
    for from in [proxy.clone(), format!("{proxy}/mounted/nacos")] {
        migration.from = from;
        migration.run("verify FROM").await.expect_success();
        assert!(migration.run("copy FROM").await.expect_failure().contains("pass --force"));
        for line in ["copy FROM --force", "copy FROM"] {
            migration.run(line).await.expect_success();
        }
    }
    migration.from = format!("http://{address}");
    Follow::once(&migration, &["--force"]).await;
    migration.run("copy FROM").await.expect_success();
}

#[tokio::test]
async fn follow_does_not_delete_config_from_dump() {
    let migration = MigrationFixture::new().await;
    publish(migration.old.client(0), "a", "1").await;
    migration.run("copy FROM").await.expect_success();
    let file = dump("imported", "");
    migration.run(&format!("copy --tables {}", file.path().display())).await.expect_success();
    Follow::once(&migration, &["--one-way"]).await;
    assert_contents(&migration, "imported", [None, Some("1")]).await;
}

#[tokio::test]
async fn follow_writes_unrelated_config_to_nacos_only_with_force() {
    let migration = MigrationFixture::new().await;
    let (nacos, quorate) = (migration.old.client(0), migration.new.client(0));
    let secret = "secret&tenant=pay";
    publish(quorate, secret, "1").await;
    for client in [nacos, quorate] {
        publish(client, "shared", "1").await;
    }
    let error = follow_error(&migration).await;
    assert!(error.contains("pay/G/secret") && !error.contains("shared"), "{error}");
    // A sync that leaves the config out does not accept it for later ones.
    for flags in [&["--one-way"][..], &["--namespaces", "public"]] {
        Follow::once(&migration, flags).await;
        assert!(follow_error(&migration).await.contains("pay/G/secret"));
    }
    assert_contents(&migration, secret, [None, Some("1")]).await;

    Follow::once(&migration, &["--force"]).await;
    assert_contents(&migration, secret, [Some("1"); 2]).await;
    publish(quorate, "later", "1").await;
    Follow::once(&migration, &[]).await;
    assert_contents(&migration, "later", [Some("1"); 2]).await;
}

#[tokio::test]
async fn dump_with_unrelated_config_is_rejected_during_sync() {
    let migration = MigrationFixture::new().await;
    publish(migration.old.client(0), "synced", "1").await;
    Follow::once(&migration, &[]).await;
    for (data_id, data_key, flags, is_copied) in [
        ("synced", "", "", true),
        ("cipher-a", "key", "", true),
        ("other", "", "", false),
        ("other", "", " --force", true),
    ] {
        let file = dump(data_id, data_key);
        let line = format!("copy --tables {}{flags}", file.path().display());
        let printed = migration.run(&line).await;
        assert_eq!(printed.success, is_copied, "{printed:?}");
        assert_eq!(printed.stderr.contains("public/G/other"), !is_copied, "{printed:?}");
        assert_eq!(content(migration.new.client(0), data_id).await.is_some(), is_copied);
    }
}
