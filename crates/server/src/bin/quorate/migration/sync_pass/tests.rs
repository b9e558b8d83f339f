//! A seeded simulation of `follow`: the real client, sync and baseline against two in-memory servers.
//!
//! Each item is edited on one side at a time, so every change is one-sided. Meanwhile the process is killed at
//! random requests, tokens expire, clocks jump, requests fail and lists lose rows. Set `QUORATE_SEED` to repeat
//! one run.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::json;
use tokio::sync::Notify;

use super::fake_server::{FakeCluster, FakeConnection, InjectedFault, Network, instance_key};
use super::*;
use crate::migration::baseline::{Baseline, state_name};
use crate::migration::log::SyncLogLevel;
use crate::migration::nacos_client::{NACOS, NacosLogin, QUORATE};
use crate::migration::sync::SyncOptions;
use crate::migration::sync_decision::SyncConflictPolicy;

const SEEDS: u64 = 10;
const RESTARTS: usize = 25;

struct World {
    seed: u64,
    random: Cell<u64>,
    clusters: PerSide<RefCell<FakeCluster>>,
    /// The side on which each item was last edited, and the value that the user gave it.
    expected: RefCell<BTreeMap<ItemKey, (Side, Option<String>)>>,
    edits: Cell<u64>,
    is_faulty: Cell<bool>,
    is_killed: Cell<bool>,
    killed: Notify,
}

impl World {
    fn new(seed: u64) -> Rc<Self> {
        let names = ["public", "dev", "never-created"]
            .into_iter()
            .flat_map(|namespace| ["a", "b"].map(|id| ResourceName::new(namespace, "G", id)));
        let mut keys: Vec<_> = names.map(ItemKey::Config).collect();
        keys.extend(["dev", "test"].map(|id| ItemKey::Namespace(id.to_owned())));
        keys.extend([1, 2].map(instance_key));
        // A beta release can be found only through its config, so the simulation never deletes this
        // config.
        let base = ResourceName::new("public", "G", "base");
        keys.push(ItemKey::Beta(base.clone()));
        let world = Self {
            seed,
            random: Cell::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
            clusters: PerSide::default(),
            expected: RefCell::new(
                keys.into_iter().map(|key| (key, (Side::Nacos, None))).collect(),
            ),
            edits: Cell::new(0),
            is_faulty: Cell::new(true),
            is_killed: Cell::new(false),
            killed: Notify::new(),
        };
        let mut nacos = world.clusters.nacos.borrow_mut();
        nacos.token = Some(0);
        nacos.set(&ItemKey::Config(base), Some("base".to_owned()));
        drop(nacos);
        Rc::new(world)
    }

    fn below(&self, bound: usize) -> usize {
        let mut state = self.random.get();
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        self.random.set(state);
        usize::try_from(state >> 33).unwrap() % bound
    }

    fn value(&self, side: Side, key: &ItemKey) -> Option<String> {
        self.clusters[side].borrow().items.get(key).cloned()
    }

    /// Returns true if the stored baseline has recorded that both sides have `value`.
    fn is_recorded(&self, key: &ItemKey, value: Option<&String>) -> bool {
        let state = self.value(Side::Quorate, &ItemKey::Config(state_name())).unwrap_or_default();
        let state: serde_json::Value = serde_json::from_str(&state).unwrap_or_default();
        let entry = state["items"].as_array().into_iter().flatten().find(|it| it[0] == json!(key));
        entry.map_or(value.is_none(), |entry| entry[1].is_string() && value.is_some())
    }

    /// Edits or deletes an item. The simulated user switches to the other cluster only after the
    /// last edit has been synced to it.
    fn edit(&self, may_switch: bool) {
        let mut expected = self.expected.borrow_mut();
        let at = self.below(expected.len());
        let (key, (side, value)) = expected.iter_mut().nth(at).unwrap();
        // After a crash, only a config's history can prove that an interrupted write was applied
        // ("Crash safety" in docs/reference/migration.md). So edit another kind of item in the other
        // cluster only once the baseline has its value.
        let is_provable =
            || key.kind() == ItemKind::Config || self.is_recorded(key, value.as_ref());
        if may_switch
            && self.value(side.other(), key) == *value
            && self.below(2) == 0
            && is_provable()
        {
            *side = side.other();
        }
        self.edits.set(self.edits.get() + 1);
        *value = (self.below(3) > 0).then(|| format!("v{}", self.edits.get()));
        self.clusters[*side].borrow_mut().set(key, value.clone());
    }

    /// Asserts that the sync has not overwritten, deleted or resurrected anything on the edited side.
    fn assert_nothing_lost(&self) {
        for (key, (side, value)) in &*self.expected.borrow() {
            assert_eq!(
                self.value(*side, key),
                *value,
                "{key} in {side}, QUORATE_SEED={}",
                self.seed
            );
        }
    }

    /// Runs one `follow` process for some passes, or until it is killed.
    async fn follow(self: &Rc<Self>, passes: usize, on_conflict: SyncConflictPolicy) {
        let connect = |side| {
            let network = Rc::<Self>::clone(self);
            Box::new(FakeConnection { network, side, token: Cell::new(None) })
        };
        let user = "nacos".to_owned();
        let password = "secret".to_owned();
        let login = NacosLogin { user, password, transport: connect(Side::Nacos) };
        let nacos = NacosClient::new(NACOS, connect(Side::Nacos), Some(login));
        let quorate = NacosClient::new(QUORATE, connect(Side::Quorate), None);
        let log = |event: &SyncEvent| {
            let is_unexpected = !self.is_faulty.get() && event.level == SyncLogLevel::Error;
            let is_conflict = event.text.contains("CONFLICT");
            assert!(!is_conflict && !is_unexpected, "{event:?}, QUORATE_SEED={}", self.seed);
        };
        let process = async {
            let mut baseline = Baseline::load(&quorate).await?;
            baseline.claim(&quorate, "nacos", self.below(1 << 30).to_string(), None).await?;
            let options = SyncOptions { on_conflict, is_one_way: false, trusts_losses: true };
            let syncer =
                Syncer::new(PerSide { nacos: &nacos, quorate: &quorate }, baseline, options, &log);
            let namespaces = ["public", "dev", "test", "never-created"].map(str::to_owned).to_vec();
            let selection = MigrationScope { namespaces, versions: 0 };
            let mirrors =
                PerSide { nacos: Mirror::new(Side::Nacos), quorate: Mirror::new(Side::Quorate) };
            let mut follower = MigrationSync::new(syncer, &selection, &mirrors);
            for _ in 0..passes {
                let result = follower.pass().await;
                if !self.is_faulty.get() {
                    result?;
                } else if !self.is_killed.get() {
                    (0..self.below(4)).for_each(|_| self.edit(true));
                }
            }
            anyhow::Ok(())
        };
        self.is_killed.set(false);
        tokio::select! {
            biased;
            () = self.killed.notified() => {}
            result = process => assert!(result.is_ok() || self.is_faulty.get(), "{result:?}"),
        }
    }
}

impl Network for World {
    fn cluster(&self, side: Side) -> &RefCell<FakeCluster> {
        &self.clusters[side]
    }

    fn next_fault(&self, side: Side, is_write: bool) -> InjectedFault {
        self.assert_nothing_lost();
        if self.is_killed.get() {
            return InjectedFault::Kill { is_handled: false };
        }
        let is_faulty = self.is_faulty.get();
        let mut cluster = self.clusters[side].borrow_mut();
        cluster.clock = u64::try_from(self.below(1 << 30)).unwrap() << 12;
        cluster.drops_rows = is_faulty && self.below(10) == 0;
        if self.below(40) == 0 {
            cluster.token = cluster.token.map(|token| token + 1);
        }
        drop(cluster);
        if !is_faulty {
            return InjectedFault::None;
        }
        if self.below(40) == 0 {
            self.edit(false);
        }
        // Inject faults more often into writes than into reads, because writes are much rarer.
        match self.below(if is_write { 50 } else { 1500 }) {
            0 | 1 => InjectedFault::Kill { is_handled: false },
            2..=4 => InjectedFault::Kill { is_handled: true },
            5 | 6 => InjectedFault::LoseResponse,
            7 => InjectedFault::Respond(429, json!("too many requests")),
            8 => InjectedFault::Respond(503, json!("server is starting")),
            9 | 10 => InjectedFault::Respond(
                200,
                json!({"code": 500, "message": "database error", "data": null}),
            ),
            11 => {
                InjectedFault::Respond(404, json!({"path": "/", "message": "No message available"}))
            }
            _ => InjectedFault::None,
        }
    }

    fn kill(&self) {
        if !self.is_killed.replace(true) {
            self.killed.notify_one();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn follow_never_loses_or_resurrects_one_sided_changes() {
    let seed = std::env::var("QUORATE_SEED").ok().map(|seed| seed.parse().unwrap());
    for seed in seed.map_or(1..=SEEDS, |seed| seed..=seed) {
        let world = World::new(seed);
        let policies =
            [SyncConflictPolicy::Nacos, SyncConflictPolicy::Quorate, SyncConflictPolicy::Skip];
        for _ in 0..RESTARTS {
            (0..world.below(6)).for_each(|_| world.edit(true));
            world.follow(1 + world.below(3), policies[world.below(3)]).await;
            world.assert_nothing_lost();
        }
        world.is_faulty.set(false);
        world.follow(2, SyncConflictPolicy::Skip).await;
        for (key, (_, value)) in &*world.expected.borrow() {
            let actual = Side::BOTH.map(|side| world.value(side, key));
            assert_eq!(actual, [value.clone(), value.clone()], "{key}, QUORATE_SEED={seed}");
        }
    }
}
