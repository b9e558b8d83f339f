//! `quorate migrate finish` lets the old cluster go only when nobody needs it.

use std::time::Duration;

use crate::harness::{Client, Key};
use crate::migrate::{Move, answering};

#[tokio::test]
#[ignore = "long: a server that is slow to say who listens"]
async fn a_listener_of_the_last_configuration_is_found_however_long_that_takes() {
    let mut person = Move::new().await;
    let old = person.old.client(0);
    for name in (0..40).map(|number| format!("a{number}")).chain(["last".to_owned()]) {
        old.publish(&Key::new(name), "1").await.acknowledged();
    }
    person.types("copy FROM").await.done();
    let address = old.address();
    let answers_at = tokio::time::Instant::now() + Duration::from_secs(22);
    person.from = answering(move |method, path| async move {
        if path.contains("/listener?") {
            // Real servers take minutes for thousands of configurations.
            tokio::time::sleep_until(answers_at).await;
            if path.contains("dataId=last") {
                return (200, r#"{"code":0,"data":{"listenersStatus":{"127.0.0.9":""}}}"#.into());
            }
        }
        let answer = Client::new(address).call(&method, &path).await.unwrap();
        (answer.status, answer.body)
    })
    .await;
    let told = person.types("finish FROM").await;
    assert!(!told.success && told.out.contains("127.0.0.9"), "{}", told.out);
}
