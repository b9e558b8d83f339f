//! The rows for the resources that every node replicates.

use futures_util::FutureExt as _;
use futures_util::future::{join_all, try_join_all};
use serde_json::json;

use super::Resource;
use super::team::{HeldUnit, overlapping};

/// New configs of 8 KiB fill a quota of 1 MiB.
const DATA: Resource = Resource {
    memory_mib: 512,
    flags: &[("--data-quota-bytes", "1MiB")],
    bound: 120,
    take: |team, n| {
        async move { team.publish(n, &format!("k{n}"), &"x".repeat(8192)).await.map(drop) }
            .boxed_local()
    },
    ends_with_connection: false,
    rejection: Some("data quota exceeded"),
    alarm: Some("data quota"),
};

const LOCKS: Resource = Resource {
    bound: 200,
    take: |team, n| {
        async move {
            let locks = [0, 1, 2, 3].map(|part| {
                let name = format!("{}{part}{n:0500}", team.name);
                json!({"name": name, "owner": "o".repeat(500), "ttlMs": 1_800_000})
            });
            try_join_all(locks.iter().map(|it| team.post(n, "locks/acquire", it))).await.map(drop)
        }
        .boxed_local()
    },
    ..DATA
};

const TOKENS: Resource = Resource {
    bound: 135,
    take: |team, _| {
        async move {
            let roles: Vec<_> = (0..100).map(|role| format!("{role:064}")).collect();
            let token = json!({"addToken": {"name": team.name, "roles": roles, "seconds": 3600}});
            team.as_admin("POST", "access", &token).await.map(drop)
        }
        .boxed_local()
    },
    ..DATA
};

const PENDING_ROLLOUTS: Resource = Resource {
    flags: &[("QUORATE_TEST_BOUNDS", "pending-rollouts=100")],
    bound: 100,
    take: |team, n| {
        async move {
            let later_ms = (std::time::UNIX_EPOCH.elapsed()?.as_secs() + 3600) * 1000;
            let body = json!({"changes": [team.change("later", "x")], "notBefore": later_ms});
            team.post(n, "rollouts", &body).await.map(drop)
        }
        .boxed_local()
    },
    rejection: Some("pending rollouts"),
    alarm: Some("pending rollouts"),
    ..DATA
};

/// Groups of ten new services with 16 kB of metadata fill an eighth of the memory.
const INSTANCES: Resource = Resource {
    memory_mib: 256,
    flags: &[],
    bound: 190,
    take: |team, n| {
        let requests = join_all((0..10).map(|at| {
            let mut body = team.registration(&format!("s{n}-{at}"), 1);
            body["instance"]["metadata"] = json!({"k": "x".repeat(16_000)});
            team.request(n, "InstanceRequest", &body)
        }));
        let take = requests.map(|all| all.into_iter().try_for_each(|it| it.map(drop)));
        overlapping(team, take.map(|result| result.map(|()| HeldUnit::new()))).boxed_local()
    },
    ends_with_connection: true,
    rejection: Some("capacity for ephemeral instances"),
    alarm: Some("ephemeral instances"),
};

/// A loop rewrites five configs of 20 kB.
const HISTORY: Resource = Resource {
    flags: &[("QUORATE_TEST_BOUNDS", "history-bytes=2000000")],
    bound: 100,
    take: |team, n| {
        async move { team.publish(n, &format!("k{}", n % 5), &format!("{n:020000}")).await.map(drop) }.boxed_local()
    },
    rejection: None,
    alarm: Some("the history is full"),
    ..DATA
};

/// Rollouts without steps end at once, and leave their records and events.
const EVENTS: Resource = Resource {
    flags: &[("QUORATE_TEST_BOUNDS", "events=100,ended-rollouts=50")],
    bound: 50,
    take: |team, n| {
        async move {
            let body = json!({"changes": [team.change(&format!("k{n}"), "x")]});
            team.post(n, "rollouts", &body).await.map(drop)
        }
        .boxed_local()
    },
    alarm: None,
    ..HISTORY
};

isolation_row!(history, HISTORY);
isolation_row!(events, EVENTS);
isolation_row!(data, DATA);
isolation_row!(locks, LOCKS);
isolation_row!(tokens, TOKENS);
isolation_row!(pending_rollouts, PENDING_ROLLOUTS);
isolation_row!(instances, INSTANCES);
