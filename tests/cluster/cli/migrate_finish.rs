//! `quorate migrate finish` succeeds only when no client uses Nacos.

use std::time::Duration;

use super::migrate_fixture::{MigrationFixture, start_mock_server};
use crate::harness::{Client, Key};

#[tokio::test]
#[ignore = "long-faults: Nacos lists listeners slowly"]
async fn finish_finds_last_listener_on_slow_server() {
    let mut migration = MigrationFixture::new().await;
    let old = migration.old.client(0);
    for name in (0..40).map(|number| format!("a{number}")).chain(["last".to_owned()]) {
        old.publish(&Key::new(name), "1").await.acknowledged();
    }
    migration.run("copy FROM").await.expect_success();
    let address = old.address();
    let answers_at = tokio::time::Instant::now() + Duration::from_secs(22);
    migration.from = start_mock_server(move |method, path| async move {
        if path.contains("/listener?") {
            // Delay the listener queries, because a real Nacos server takes minutes to respond to them
            // for thousands of configs.
            tokio::time::sleep_until(answers_at).await;
            if path.contains("dataId=last") {
                return (200, r#"{"code":0,"data":{"listenersStatus":{"127.0.0.9":""}}}"#.into());
            }
        }
        let answer = Client::new(address).call(&method, &path).await.unwrap();
        (answer.status, answer.body)
    })
    .await;
    let printed = migration.run("finish FROM").await;
    assert!(
        !printed.success && printed.stdout.contains("127.0.0.9 listens to"),
        "{}",
        printed.stdout
    );
}
