//! Listeners miss no change when the whole cluster restarts.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::content::Md5;

use crate::harness::{Cluster, GrpcClient, Key, READY_TIMEOUT, wait_until};

const KEYS: usize = 40;
const CLIENTS: usize = 6;
/// Number of cluster restarts.
const ROUNDS: usize = 2;

/// One client's current content of each key.
type ClientContents = Arc<Mutex<Vec<String>>>;

#[tokio::test]
#[ignore = "faults: restarts the cluster repeatedly"]
async fn listeners_miss_no_change_across_cluster_restarts() {
    let mut cluster = Cluster::start(3).await;
    let keys: Arc<[Key]> = (0..KEYS).map(|number| Key::new(format!("r{number}"))).collect();
    let nodes: Vec<SocketAddr> = cluster.nodes().iter().map(|node| node.grpc()).collect();
    let contents: Vec<ClientContents> =
        (0..CLIENTS).map(|_| Arc::new(Mutex::new(vec![String::new(); KEYS]))).collect();
    let mut clients = tokio::task::JoinSet::new();
    for (number, contents) in contents.iter().enumerate() {
        let (nodes, keys, contents) = (nodes.clone(), Arc::clone(&keys), Arc::clone(contents));
        clients.spawn(async move {
            for at in (number..).map(|turn| turn % nodes.len()) {
                // `listen_loop` returns when the connection fails. Ignore the error and reconnect.
                drop(listen_loop(nodes[at], &keys, &contents).await);
                tokio::task::yield_now().await;
            }
        });
    }
    let mut expected = vec![String::new(); KEYS];
    for round in 0..=ROUNDS {
        if round > 0 {
            cluster.kill_all();
            cluster.start_all();
            cluster.wait_ready().await;
        }
        // Change some keys while the clients reconnect, then all keys.
        for (step, every) in [3, 1].into_iter().enumerate() {
            for (number, key) in keys.iter().enumerate().step_by(every) {
                let content = format!("{round}.{step}");
                cluster.client(number % 3).publish(key, &content).await.acknowledged();
                expected[number] = content;
            }
            let all_up_to_date = || async {
                let is_current = contents.iter().all(|contents| *contents.lock() == expected);
                is_current.then_some(())
            };
            wait_until("every client to receive every change", READY_TIMEOUT, all_up_to_date).await;
        }
    }
}

/// Listens as the Java SDK does: first to all keys with their current MD5s, then again to each key
/// that changes.
async fn listen_loop(
    node: SocketAddr,
    keys: &[Key],
    contents: &ClientContents,
) -> anyhow::Result<()> {
    let mut client = GrpcClient::set_up(node).await?;
    let md5s: Vec<String> = contents.lock().iter().map(|content| md5(content)).collect();
    let client_md5s: Vec<_> = keys.iter().zip(md5s.iter().map(String::as_str)).collect();
    let mut changed = client.listen(&client_md5s).await?;
    loop {
        for data_id in changed {
            let number = keys.iter().position(|key| key.data_id == data_id);
            let number = number.expect("one of the keys");
            let content = client.query(&keys[number]).await?.unwrap_or_default();
            contents.lock()[number].clone_from(&content);
            // If the key has changed again, the server pushes another notification.
            client.listen(&[(&keys[number], &md5(&content))]).await?;
        }
        let push = client.next_push("ConfigChangeNotifyRequest").await?;
        changed = vec![push.body["dataId"].as_str().unwrap_or_default().to_owned()];
    }
}

fn md5(content: &str) -> String {
    if content.is_empty() { String::new() } else { Md5::compute(content.as_bytes()).to_string() }
}
