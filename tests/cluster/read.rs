//! Read consistency levels and compare-and-set across nodes.

use tokio::task::JoinSet;

use crate::harness::{Cluster, Key, Read};

#[tokio::test]
async fn a_follower_reads_its_own_write_at_once() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.followers().await[0];
    let client = cluster.client(follower);
    let key = Key::new("own");
    let mut last = 0;
    for number in 0..50 {
        let content = format!("write {number}");
        let revision = client.publish(&key, &content).await.acknowledged();
        assert!(revision > last, "revision {revision} after {last}");
        last = revision;
        let answer = client.get(&key, Read::Local).await.unwrap();
        assert_eq!(answer.content(), Some(content.as_str()));
        assert!(answer.revision() >= revision, "{answer:?}");
    }
    let revision = client.remove(&key).await.acknowledged();
    let answer = client.get(&key, Read::Local).await.unwrap();
    assert_eq!(answer.content(), None);
    assert!(answer.revision() >= revision, "{answer:?}");
}

/// Writes through each node, and immediately reads from every node.
async fn check_fresh_reads(read: fn(u64) -> Read) {
    let cluster = Cluster::start(3).await;
    let key = Key::new("fresh");
    for round in 0..10 {
        for writer in 0..3 {
            let content = format!("round {round} at {writer}");
            let revision = cluster.client(writer).publish(&key, &content).await.acknowledged();
            for reader in 0..3 {
                let answer = cluster.client(reader).get(&key, read(revision)).await.unwrap();
                assert_eq!(answer.content(), Some(content.as_str()), "at {reader}");
                assert!(answer.revision() >= revision, "{answer:?}");
            }
        }
    }
    cluster.agree().await;
}

#[tokio::test]
async fn min_revision_is_waited_for_on_every_node() {
    check_fresh_reads(Read::MinRevision).await;
}

#[tokio::test]
async fn a_linearizable_read_sees_every_finished_write_on_every_node() {
    check_fresh_reads(|_| Read::Linearizable).await;
}

#[tokio::test]
async fn reads_of_all_generations_are_as_fresh_as_asked() {
    let cluster = Cluster::start(3).await;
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
                let answer = cluster.client(reader).get_path(&path).await.unwrap();
                assert!(answer.text().contains(&content), "{path}: {answer:?}");
            }
            let path = format!("/nacos/{path}{}&dataId={}&consistency=no", key.group, key.data_id);
            assert_eq!(cluster.client(reader).get_path(&path).await.unwrap().status, 400);
        }
    }
}

/// Each read makes the leader confirm its leadership with the followers, which respond at different
/// times.
#[tokio::test]
async fn many_linearizable_reads_leave_the_connections_between_nodes_alone() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("asked.much");
    cluster.client(0).publish(&key, "x").await.acknowledged();
    let leader = cluster.client(cluster.leader().await);
    let mut readers = JoinSet::new();
    for _ in 0..8 {
        let (client, key) = (leader.clone(), key.clone());
        readers.spawn(async move {
            for _ in 0..2000 {
                let answer = client.get(&key, Read::Linearizable).await.unwrap();
                assert_eq!(answer.content(), Some("x"));
            }
        });
    }
    readers.join_all().await;
    for node in cluster.nodes() {
        assert!(!node.log().contains("streams reached limit"), "{}", node.log());
    }
}

#[tokio::test]
async fn of_writes_that_compare_one_wins() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("contended");
    let revision = cluster.client(0).publish(&key, "base").await.acknowledged();
    for round in 0..5 {
        let base = cluster.client(0).get(&key, Read::MinRevision(revision)).await.unwrap();
        let md5 = base.header("Content-MD5").expect("an md5").to_owned();
        let mut writes = JoinSet::new();
        for writer in 0..6 {
            let (client, key, md5) = (cluster.client(writer % 3).clone(), key.clone(), md5.clone());
            let content = format!("round {round} by {writer}");
            writes.spawn(async move {
                let answer = client.publish_cas(&key, &content, &md5).await.unwrap();
                (answer.status, answer.text().to_owned(), content)
            });
        }
        let answers = writes.join_all().await;
        let won: Vec<_> = answers.iter().filter(|(status, ..)| *status == 200).collect();
        assert_eq!(won.len(), 1, "{answers:?}");
        for (status, text, _) in answers.iter().filter(|(status, ..)| *status != 200) {
            assert_eq!((*status, text.as_str()), (500, "false"));
        }
        let answer = cluster.client(round % 3).get(&key, Read::Linearizable).await.unwrap();
        assert_eq!(answer.content(), Some(won[0].2.as_str()));
    }
}
