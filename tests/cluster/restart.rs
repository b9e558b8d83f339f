//! Listeners miss no change when the whole cluster restarts.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::content::Md5;

use crate::harness::{Cluster, GrpcClient, Key, READY, wait_until};

const KEYS: usize = 40;
const CLIENTS: usize = 6;
/// Number of cluster restarts.
const ROUNDS: usize = 2;

/// One client's current content of each key.
type Known = Arc<Mutex<Vec<String>>>;

#[tokio::test]
async fn who_comes_back_with_what_it_has_misses_nothing() {
    let mut all = Cluster::start(3).await;
    let keys: Arc<[Key]> = (0..KEYS).map(|number| Key::new(format!("r{number}"))).collect();
    let nodes: Vec<SocketAddr> = all.nodes().iter().map(|node| node.grpc()).collect();
    let known: Vec<Known> =
        (0..CLIENTS).map(|_| Arc::new(Mutex::new(vec![String::new(); KEYS]))).collect();
    let mut clients = tokio::task::JoinSet::new();
    for (number, known) in known.iter().enumerate() {
        let (nodes, keys, known) = (nodes.clone(), Arc::clone(&keys), Arc::clone(known));
        clients.spawn(async move {
            for at in (number..).map(|turn| turn % nodes.len()) {
                // Returns when the connection fails.
                drop(follow(nodes[at], &keys, &known).await);
                tokio::task::yield_now().await;
            }
        });
    }
    let mut now = vec![String::new(); KEYS];
    for round in 0..=ROUNDS {
        if round > 0 {
            all.kill_all();
            all.start_all();
            all.ready().await;
        }
        // Change some keys while the clients reconnect, then all keys.
        for (step, every) in [3, 1].into_iter().enumerate() {
            for (number, key) in keys.iter().enumerate().step_by(every) {
                let content = format!("{round}.{step}");
                all.client(number % 3).publish(key, &content).await.acknowledged();
                now[number] = content;
            }
            let missed = || async {
                let ends = known.iter().all(|known| *known.lock() == now);
                ends.then_some(())
            };
            wait_until("every client to receive every change", READY, missed).await;
        }
    }
}

/// Listens as the Java SDK does: first to all keys with their current MD5s, then again to each key
/// that changes.
async fn follow(node: SocketAddr, keys: &[Key], known: &Known) -> anyhow::Result<()> {
    let mut client = GrpcClient::set_up(node).await?;
    let md5s: Vec<String> = known.lock().iter().map(|content| md5(content)).collect();
    let claims: Vec<_> = keys.iter().zip(md5s.iter().map(String::as_str)).collect();
    let mut changed = client.listen(&claims).await?;
    loop {
        for data_id in changed {
            let number = keys.iter().position(|key| key.data_id == data_id);
            let number = number.expect("one of the keys");
            let content = client.query(&keys[number]).await?.unwrap_or_default();
            known.lock()[number].clone_from(&content);
            // If the key has changed again, the server pushes another notification.
            client.listen(&[(&keys[number], &md5(&content))]).await?;
        }
        let told = client.pushed("ConfigChangeNotifyRequest").await?;
        changed = vec![told.body["dataId"].as_str().unwrap_or_default().to_owned()];
    }
}

fn md5(content: &str) -> String {
    if content.is_empty() { String::new() } else { Md5::of(content.as_bytes()).to_string() }
}
