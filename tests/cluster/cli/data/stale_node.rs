//! Commands do not skip a write because a stale node still has the same content.

use futures_util::future::join_all;

use super::Cli;
use crate::harness::{Cluster, Key, READY_TIMEOUT, wait_until};

#[tokio::test]
async fn content_is_not_reported_unchanged_without_quorum() {
    let mut cluster = Cluster::start(3).await;
    let cli = Cli::new(&cluster);
    wait_until("a publish", READY_TIMEOUT, async || {
        cluster.client(0).publish(&Key::new("a"), "1").await.is_acknowledged().then_some(())
    })
    .await;
    cli.save("tree/public/G/a", "1");
    let lines =
        ["config publish G/a -f ~/tree/public/G/a", "apply -f ~/tree", "config import ~/tree"];
    for line in lines {
        let printed = cli.ok(line).await;
        assert!(printed.contains("unchanged") || printed.contains("no changes"), "{printed}");
    }
    // For all that this node knows, the others are running and have replaced the content.
    cluster.node(1).kill();
    cluster.node(2).kill();
    join_all(lines.map(|line| cli.fails(line, "no leader"))).await;
    assert_eq!(cli.ok("config get G/a").await, "1");
}
