//! Tests of long polls that race with a publish or with their own completion.

use super::*;

#[tokio::test(start_paused = true)]
async fn wait_sees_change_made_right_after_comparison() {
    let node = Node::new(1);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    let poll = node.polls.open(polled_keys(0, 0), ClientLabels::default()).expect("has capacity");
    let changed = poll.changed(|key| {
        let current = node.lookup(key);
        node.publish(0, 1);
        current
    });
    assert_eq!(changed, Vec::<usize>::new());
    let end = poll.wait(Instant::now() + seconds(30)).await;
    assert!(matches!(end, PollResult::Changed { .. }), "{end:?}");
}

/// Pollers follow a key through its versions. The next version is published as soon as all pollers
/// have begun to poll with the current one, so the publish races with their registration and
/// comparison. A poll that misses the change times out, which fails the test.
#[test]
fn poll_misses_no_change_when_racing_with_publish() {
    const LAST: u64 = 700;
    const POLLERS: u64 = 4;
    let runtime =
        Builder::new_multi_thread().worker_threads(3).enable_time().build().expect("runs");
    let node = Node::new(4);
    let started: Arc<[AtomicU64; 4]> = Arc::default();
    let wakeups = runtime.block_on(async {
        let mut tasks = JoinSet::new();
        node.drive(&mut tasks);
        let mut pollers = JoinSet::new();
        for number in 0..4 * POLLERS {
            let key_index = usize::try_from(number % 4).expect("small");
            let node = Arc::clone(&node);
            let started = Arc::clone(&started);
            pollers.spawn(async move {
                let mut wakeups = 0_u64;
                for client_version in 0..LAST {
                    started[key_index].fetch_add(1, Ordering::SeqCst);
                    let poll = node
                        .polls
                        .open(polled_keys(key_index, client_version), ClientLabels::default())
                        .expect("has capacity");
                    let changed = poll.changed(|key| {
                        let current = node.lookup(key);
                        // Give the publisher a chance to run between the comparison and the wait.
                        std::thread::yield_now();
                        current
                    });
                    if !changed.is_empty() {
                        continue;
                    }
                    match poll.wait(Instant::now() + seconds(20)).await {
                        PollResult::Changed { change, .. } => {
                            assert_eq!(change.versions.formal, Some(md5(client_version + 1)));
                        }
                        end @ (PollResult::TimedOut | PollResult::Closed) => {
                            panic!(
                                "{end:?} at {client_version}, store at {}",
                                node.version(key_index)
                            )
                        }
                    }
                    wakeups += 1;
                }
                wakeups
            });
        }
        let publisher = Arc::clone(&node);
        let publishing = tokio::task::spawn_blocking(move || {
            let mut next = [0; 4];
            while next != [LAST; 4] {
                for (number, version) in next.iter_mut().enumerate() {
                    let waiting = started[number].load(Ordering::SeqCst);
                    if *version < LAST && waiting >= POLLERS * (*version + 1) {
                        *version += 1;
                        publisher.publish(number, *version);
                    }
                }
                if publisher.polls.closed.load(Ordering::SeqCst) {
                    return;
                }
                std::thread::yield_now();
            }
        });
        let mut wakeups = 0;
        while let Some(done) = pollers.join_next().await {
            wakeups += done.inspect_err(|_| node.polls.close()).expect("no poll missed a change");
        }
        publishing.await.expect("no panic");
        node.polls.close();
        node.queue.close();
        tasks.join_all().await;
        wakeups
    });
    assert!(wakeups > 0, "no poll reached the wait");
    node.assert_empty();
}

/// Races short deadlines, changes and disconnects on several threads.
#[test]
fn racing_completions_respond_once_and_leak_nothing() {
    let runtime =
        Builder::new_multi_thread().worker_threads(3).enable_time().build().expect("runs");
    let node = Node::new(3);
    runtime.block_on(async {
        let mut tasks = JoinSet::new();
        node.drive(&mut tasks);
        let mut polls = JoinSet::new();
        for number in 0_u64..2_000 {
            let node = Arc::clone(&node);
            polls.spawn(async move {
                let keys = (0..3).flat_map(|key| polled_keys(key, node.version(key))).collect();
                let poll = node.polls.open(keys, ClientLabels::default()).expect("has capacity");
                let wait = poll.wait(Instant::now() + Duration::from_millis(number % 200));
                let disconnect_after = Duration::from_millis(number % 230);
                match tokio::time::timeout(disconnect_after, wait).await {
                    Ok(PollResult::Changed { .. }) => 1_u64,
                    Ok(PollResult::TimedOut) | Err(_) => 0,
                    Ok(PollResult::Closed) => panic!("the service was not closed"),
                }
            });
        }
        for version in 1..=60 {
            node.publish(usize::try_from(version).expect("small") % 3, version);
            // Spread the changes over the range of the deadlines. This test uses the real clock.
            sleep(Duration::from_millis(4)).await;
        }
        let changed: u64 = polls.join_all().await.into_iter().sum();
        // Wakeups can outnumber the changes seen, because a woken poll may be canceled before it
        // reads its result. The reverse is impossible.
        assert!(changed > 0 && changed <= node.queue.woken(), "{changed}");
        node.polls.close();
        node.queue.close();
        tasks.join_all().await;
    });
    node.assert_empty();
}
