//! `quorate migrate follow` with configs that one cluster rejects.

use crate::harness::{Client, READY, wait_until};
use crate::migrate::{Move, call, end, follow};

fn config(name: &str) -> String {
    format!("/nacos/v1/cs/configs?dataId={name}&group=G&tenant=qq")
}

async fn publish(client: &Client, name: &str, content: &str) {
    let path = format!("{}&content={content}", config(name));
    assert_eq!(call(client, "POST", &path).await, "true");
}

async fn has(client: &Client, name: &str, content: &str) {
    wait_until("the synced content", READY, async || {
        let answer = client.get_path(&config(name)).await.unwrap();
        (answer.status == 200 && answer.text() == content).then_some(())
    })
    .await;
}

#[tokio::test]
async fn rejected_config_is_kept_and_blocks_nothing() {
    let migration = Move::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let made = "/nacos/v1/console/namespaces?customNamespaceId=qq&namespaceName=qq";
    call(old, "POST", made).await;
    call(new, "POST", "/nacos/v1/cs/capacity?tenant=qq&maxSize=20&quota=100").await;
    let large = "x".repeat(40);
    publish(old, "first", &large).await;
    publish(old, "small", "1").await;
    let following = follow(&migration);
    has(new, "small", "1").await;
    publish(old, "later", &large).await;
    publish(new, "small", "2").await;
    has(old, "small", "2").await;
    end(following).await;

    publish(new, "small", "3").await;
    let following = follow(&migration);
    has(old, "small", "3").await;
    // This arrives only after another pass.
    publish(new, "last", "1").await;
    has(old, "last", "1").await;
    for name in ["first", "later"] {
        has(old, name, &large).await;
    }
    end(following).await;
}
