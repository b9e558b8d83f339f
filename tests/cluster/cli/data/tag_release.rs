//! The CLI reads a tag release by its name, not as one of its clients.

use super::Cli;
use crate::harness::{Cluster, Options, READY_TIMEOUT, wait_until};

#[tokio::test]
async fn tag_release_is_promoted_with_data_key_despite_beta_and_context_path() {
    let options = Options::default().with("--context-path", "/ctx");
    let mut cluster = Cluster::prepare_standalone(&options).await;
    cluster.start_all();
    wait_until("readiness", READY_TIMEOUT, async || {
        let response = cluster.client(0).get_path("/v1/console/health/readiness").await.ok()?;
        (response.status == 200).then_some(())
    })
    .await;
    let cli = Cli::new(&cluster);
    for version in
        ["content=regular&encryptedDataKey=k1", "content=blue&encryptedDataKey=k2&tag=blue"]
    {
        let form = format!("dataId=cipher-a&group=G&{version}");
        let response = cluster.client(0).post_form("/ctx/v1/cs/configs", &[], &form).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
    }
    cli.run("config gray start G/cipher-a --ips 127.0.0.1 --data-key k3", "beta")
        .await
        .expect_success();
    cli.ok("config gray promote G/cipher-a --tag blue").await;
    let promoted = cli.json("config get G/cipher-a").await;
    assert!(promoted["content"] == "blue" && promoted["encryptedDataKey"] == "k2", "{promoted}");
    assert_eq!(cli.ok("config gray get G/cipher-a").await, "beta");
    cli.fails("config gray get G/cipher-a --tag blue", "not found").await;
}
