//! Measures the client list with a large fleet. Run it with `--nocapture` to see the times, and set
//! `QUORATE_RELEASE_BINARY` to measure an optimized build.

use std::time::Instant;

use futures_util::{StreamExt as _, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;

use super::fixture::SdkConnection;
use crate::harness::{Cluster, Key, Options, wait_until_eq};

const CLIENTS: usize = 15_000;
const APPLICATIONS: usize = 500;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "memory: 15,000 gRPC connections"]
async fn client_list_covers_15000_clients() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let mut cluster = Cluster::prepare(3, &Options::default().stable_leader()).await;
    if let Ok(binary) = std::env::var("QUORATE_RELEASE_BINARY") {
        (0..3).for_each(|at| cluster.node(at).set_binary(&binary));
    }
    cluster.start_all();
    cluster.wait_ready().await;
    let group = Key::new("").group;
    for application in 0..APPLICATIONS {
        // The first application requests the wrong extension.
        let extension = if application == 0 { "yaml" } else { "yml" };
        let key = Key::new(format!("app{application}.{extension}"));
        cluster.client(0).publish(&key, "a: 1").await.acknowledged();
    }
    cluster.wait_converged().await;
    let mut fleet = tokio::task::JoinSet::new();
    let connect = async |number: usize| {
        let name = format!("app{}", number % APPLICATIONS);
        let address = format!("127.1.{}.{}", number / 250, number % 250);
        let mut client =
            SdkConnection::open(&cluster.nodes()[number % 3], &address, &name, "").await;
        let names = ["", ".yml", "-prod.yml"].map(|end| format!("public/{group}/{name}{end}"));
        client.listen(&names.each_ref().map(String::as_str)).await;
        client.register(&names[0]).await;
        client
    };
    let mut connecting = stream::iter(0..CLIENTS).map(connect).buffer_unordered(32);
    while let Some(client) = connecting.next().await {
        fleet.spawn(client.stay_connected());
    }
    let misconfigured = CLIENTS / APPLICATIONS;
    for (query, total) in [
        ("", CLIENTS),
        ("skip=14000", CLIENTS),
        ("problems=true", misconfigured),
        ("client=127.1.0.1", 1),
    ] {
        wait_until_eq(Value::from(total), async || {
            let start = Instant::now();
            let page = cluster.client(0).get_path(&format!("/quorate/v1/clients?{query}")).await;
            let mut page: Value = serde_json::from_str(page.unwrap().text()).unwrap();
            println!("{query:?}: {} clients in {:?}", page["total"], start.elapsed());
            page["total"].take()
        })
        .await;
    }
}
