//! `quorate migrate follow` with configs that one cluster rejects.

use super::migrate_fixture::{MigrationFixture, call, start_follow, stop_follow};
use crate::harness::{Client, READY_TIMEOUT, wait_until};

fn config(name: &str) -> String {
    format!("/nacos/v1/cs/configs?dataId={name}&group=G&tenant=qq")
}

async fn publish(client: &Client, name: &str, content: &str) {
    let path = format!("{}&content={content}", config(name));
    assert_eq!(call(client, "POST", &path).await, "true");
}

async fn wait_for_content(client: &Client, name: &str, content: &str) {
    wait_until("the synced content", READY_TIMEOUT, async || {
        let response = client.get_path(&config(name)).await.unwrap();
        (response.status == 200 && response.text() == content).then_some(())
    })
    .await;
}

#[tokio::test]
async fn rejected_config_is_kept_and_blocks_nothing() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let made = "/nacos/v1/console/namespaces?customNamespaceId=qq&namespaceName=qq";
    call(old, "POST", made).await;
    call(new, "POST", "/nacos/v1/cs/capacity?tenant=qq&maxSize=20&quota=100").await;
    let large = "x".repeat(40);
    publish(old, "first", &large).await;
    publish(old, "small", "1").await;
    let following = start_follow(&migration);
    wait_for_content(new, "small", "1").await;
    publish(old, "later", &large).await;
    publish(new, "small", "2").await;
    wait_for_content(old, "small", "2").await;
    stop_follow(following).await;

    publish(new, "small", "3").await;
    let following = start_follow(&migration);
    wait_for_content(old, "small", "3").await;
    // Once this config has arrived, `migrate follow` has run another synchronization pass.
    publish(new, "last", "1").await;
    wait_for_content(old, "last", "1").await;
    for name in ["first", "later"] {
        wait_for_content(old, name, &large).await;
    }
    stop_follow(following).await;
}
