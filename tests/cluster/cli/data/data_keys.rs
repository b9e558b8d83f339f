//! The CLI does not put new content under the data key of encrypted content.

use super::Cli;
use crate::harness::{Cluster, Options};

#[tokio::test]
async fn new_content_needs_its_own_data_key() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&cluster);
    let expect = async |content: &str, key: &str| {
        let stored = cli.json("config get G/cipher-a").await;
        let stored_key = stored["encryptedDataKey"].as_str().unwrap_or_default();
        assert!(stored["content"] == content && stored_key == key, "{stored}");
    };
    cli.publish("G/cipher-a --data-key k1", "AAAA").await;
    cli.publish("G/cipher-a --description same-content", "AAAA").await;
    for line in ["config export ~/tree", "config export ~/old.zip", "apply -f ~/tree"] {
        cli.ok(line).await;
    }
    cli.save("tree/public/G/cipher-a", "new");
    for line in [
        "config publish -g G -f ~/tree/public/G/cipher-a",
        "config publish -g G -f ~/tree/public/G/cipher-a --dry-run",
        "config publish -g G -f ~/tree/public/G/cipher-a --rollout none",
        "config gray start G/cipher-a --tag t -f ~/tree/public/G/cipher-a",
        "config edit G/cipher-a --yes",
        "apply -f ~/tree",
        "apply -f ~/tree --rollout none",
        "apply -f ~/tree/public/G -g G",
        "config import ~/tree --overwrite",
    ] {
        cli.fails(line, "public/G/cipher-a is encrypted").await;
    }
    cli.ok("config import ~/tree").await;
    expect("AAAA", "k1").await;

    cli.ok("apply -f ~/tree --keep-data-keys").await;
    expect("new", "k1").await;
    cli.publish("G/cipher-a --data-key k1", "BBBB").await;
    let revision = cli.publish("G/cipher-a --data-key=", "plain").await;
    expect("plain", "").await;
    cli.ok(&format!("config revert --revision {revision}")).await;
    expect("BBBB", "k1").await;
    for key in ["k2", ""] {
        cli.save("tree/about.toml", &format!("['public/G/cipher-a']\nencryptedDataKey = '{key}'"));
        cli.ok("apply -f ~/tree --force").await;
        expect("new", key).await;
        cli.ok("config import ~/old.zip --overwrite").await;
        expect("AAAA", "k1").await;
    }
}
