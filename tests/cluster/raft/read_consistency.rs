//! Read consistency levels and compare-and-set across nodes.

use tokio::task::JoinSet;

use crate::harness::{Cluster, Key, Options, ReadConsistency};

/// Starts three nodes with a stable leader, because a linearizable read may fail during an election.
async fn start() -> Cluster {
    Cluster::start_with(3, &Options::default().stable_leader().long_write_deadline()).await
}

#[tokio::test]
async fn follower_reads_its_own_writes() {
    let cluster = start().await;
    let follower = cluster.followers().await[0];
    let client = cluster.client(follower);
    let key = Key::new("own");
    let mut last = 0;
    for number in 0..50 {
        let content = format!("write {number}");
        let revision = client.publish(&key, &content).await.acknowledged();
        assert!(revision > last, "revision {revision} after {last}");
        last = revision;
        let response = client.get(&key, ReadConsistency::Local).await.unwrap();
        assert_eq!(response.content(), Some(content.as_str()));
        assert!(response.revision() >= revision, "{response:?}");
    }
    let revision = client.remove(&key).await.acknowledged();
    let response = client.get(&key, ReadConsistency::Local).await.unwrap();
    assert_eq!(response.content(), None);
    assert!(response.revision() >= revision, "{response:?}");
}

/// Writes through each node, and immediately reads from every node.
async fn check_fresh_reads(read: fn(u64) -> ReadConsistency) {
    let cluster = start().await;
    let key = Key::new("fresh");
    for round in 0..10 {
        for writer in 0..3 {
            let content = format!("round {round} at {writer}");
            let revision = cluster.client(writer).publish(&key, &content).await.acknowledged();
            for reader in 0..3 {
                let response = cluster.client(reader).get(&key, read(revision)).await.unwrap();
                assert_eq!(response.content(), Some(content.as_str()), "at {reader}");
                assert!(response.revision() >= revision, "{response:?}");
            }
        }
    }
    cluster.wait_converged().await;
}

#[tokio::test]
async fn min_revision_is_waited_for_on_every_node() {
    check_fresh_reads(ReadConsistency::MinRevision).await;
}

#[tokio::test]
async fn linearizable_read_sees_completed_writes_on_every_node() {
    check_fresh_reads(|_| ReadConsistency::Linearizable).await;
}

#[tokio::test]
async fn consistency_options_work_in_all_api_versions() {
    let cluster = start().await;
    let key = Key::new("fresh");
    for number in 0..20 {
        let (writer, reader) = (number % 3, (number + 1) % 3);
        let content = format!("write {number}");
        let revision = cluster.client(writer).publish(&key, &content).await.acknowledged();
        for path in [
            "v2/cs/config?group=",
            "v3/client/cs/config?groupName=",
            "v3/admin/cs/config?groupName=",
        ] {
            for fresh in ["consistency=linearizable", &format!("min-revision={revision}")] {
                let path = format!("/nacos/{path}{}&dataId={}&{fresh}", key.group, key.data_id);
                let response = cluster.client(reader).get_path(&path).await.unwrap();
                assert!(response.text().contains(&content), "{path}: {response:?}");
            }
            let path = format!("/nacos/{path}{}&dataId={}&consistency=no", key.group, key.data_id);
            assert_eq!(cluster.client(reader).get_path(&path).await.unwrap().status, 400);
        }
    }
}

/// For each read, the leader confirms its leadership with the followers, which respond at different
/// times. The requests to the slower follower must not use up the HTTP/2 streams of its connection.
#[tokio::test]
#[ignore = "load: makes 16,000 reads"]
async fn linearizable_reads_do_not_exhaust_peer_streams() {
    let cluster = start().await;
    let key = Key::new("asked.much");
    cluster.client(0).publish(&key, "x").await.acknowledged();
    let leader = cluster.client(cluster.leader().await);
    let mut readers = JoinSet::new();
    for _ in 0..8 {
        let (client, key) = (leader.clone(), key.clone());
        readers.spawn(async move {
            for _ in 0..2000 {
                let response = client.get(&key, ReadConsistency::Linearizable).await.unwrap();
                assert_eq!(response.content(), Some("x"));
            }
        });
    }
    readers.join_all().await;
    for node in cluster.nodes() {
        assert!(!node.log().contains("streams reached limit"), "{}", node.log());
    }
}

#[tokio::test]
async fn concurrent_compare_and_set_has_one_winner() {
    let cluster = start().await;
    let key = Key::new("contended");
    let revision = cluster.client(0).publish(&key, "base").await.acknowledged();
    for round in 0..5 {
        let base =
            cluster.client(0).get(&key, ReadConsistency::MinRevision(revision)).await.unwrap();
        let md5 = base.header("Content-MD5").expect("an md5").to_owned();
        let mut writes = JoinSet::new();
        for writer in 0..6 {
            let (client, key, md5) = (cluster.client(writer % 3).clone(), key.clone(), md5.clone());
            let content = format!("round {round} by {writer}");
            writes.spawn(async move {
                let response = client.publish_cas(&key, &content, &md5).await.unwrap();
                (response.status, response.text().to_owned(), content)
            });
        }
        let responses = writes.join_all().await;
        let won: Vec<_> = responses.iter().filter(|(status, ..)| *status == 200).collect();
        assert_eq!(won.len(), 1, "{responses:?}");
        for (status, text, _) in responses.iter().filter(|(status, ..)| *status != 200) {
            assert_eq!((*status, text.as_str()), (500, "false"));
        }
        let response =
            cluster.client(round % 3).get(&key, ReadConsistency::Linearizable).await.unwrap();
        assert_eq!(response.content(), Some(won[0].2.as_str()));
    }
}
