//! Instances of one cluster that are shown on the other, so that consumers and providers can move one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use parking_lot::Mutex;
use serde_json::Value;

use super::AT_ONCE;
use crate::administer::data::Name;
use crate::administer::nacos::{Instance, Nacos};
use crate::administer::show::complain;

/// Metadata of an instance that is only shown: from which cluster it is.
pub(super) const MARK: &str = "migration.from";

/// Between two beats of an instance.
const BEAT_EVERY: Duration = Duration::from_secs(5);
/// How long instances outlive a process that shows them no more, in milliseconds: until they are no longer given to
/// clients, and until they are gone.
const LIFE: [(&str, &str); 2] =
    [("preserved.heart.beat.timeout", "20000"), ("preserved.ip.delete.timeout", "40000")];

/// An instance of a service, and where it is.
pub(super) type InstancePlace = (Name, (String, u64, String));
type Instances = BTreeMap<InstancePlace, Instance>;

/// The instances of a cluster.
#[derive(Default)]
pub(super) struct ClusterInstances {
    /// Those that came there with their processes.
    own: Instances,
    /// Those that are only shown there.
    shown: BTreeSet<InstancePlace>,
    /// Those that do not live with a process.
    pub(super) persistent: Instances,
}

impl ClusterInstances {
    /// Asks a cluster for those of some namespaces.
    pub(super) async fn at(nacos: &Nacos, namespaces: &BTreeSet<String>) -> Result<Self, String> {
        let mut services = Vec::new();
        for namespace in namespaces {
            services.extend(nacos.services(namespace).await?);
        }
        let read = services.iter().map(|name| nacos.service(name));
        let all: Vec<_> = stream::iter(read).buffered(AT_ONCE).try_collect().await?;
        let mut found = Self::default();
        for service in all.into_iter().flatten() {
            for instance in service.instances {
                let place = (service.name.clone(), instance.place());
                if !instance.is_ephemeral {
                    found.persistent.insert(place, instance);
                } else if instance.metadata.contains_key(MARK) {
                    found.shown.insert(place);
                } else {
                    found.own.insert(place, instance);
                }
            }
        }
        Ok(found)
    }
}

/// What is shown on one side of the other.
pub(super) struct Mirror {
    /// Whose instances they are.
    from: String,
    held: Mutex<Instances>,
}

impl Mirror {
    pub(super) fn new(from: &str) -> Self {
        Self { from: from.to_owned(), held: Mutex::default() }
    }

    /// As one is registered on the other side.
    fn marked(&self, instance: &Instance) -> Instance {
        let mut marked = instance.clone();
        let more = LIFE.into_iter().chain([(MARK, &*self.from)]);
        marked.metadata.extend(more.map(|(name, it)| (name.to_owned(), Value::from(it))));
        marked
    }

    /// Keeps alive what is shown. While a side cannot be asked, its instances are as they were.
    pub(super) async fn beat(&self, to: &Nacos) -> Infallible {
        let mut is_told = false;
        loop {
            tokio::time::sleep(BEAT_EVERY).await;
            let held: Vec<_> = self.held.lock().clone().into_iter().collect();
            let beats = held.iter().map(|((name, _), it)| to.beat(name, it));
            let beats: Vec<_> = stream::iter(beats).buffer_unordered(AT_ONCE).collect().await;
            // One that is not there any more is registered at the next look. If all fail, it is something else.
            let why = beats.iter().find_map(|it| it.as_ref().err());
            let all_failed = why.filter(|_| beats.iter().all(Result::is_err));
            if let Some(why) = all_failed.filter(|_| !is_told) {
                complain(&format!("the instances of {} are kept alive no more: {why}", self.from));
            }
            is_told = all_failed.is_some();
        }
    }

    /// Has one side show the instances of the other as they are now.
    pub(super) async fn show(
        &self,
        from: &ClusterInstances,
        there: &ClusterInstances,
        to: &Nacos,
    ) -> Result<(), String> {
        let wanted = from.own.iter().filter(|(place, instance)| {
            instance.is_healthy && instance.is_enabled && !there.own.contains_key(place)
        });
        let wanted: Instances =
            wanted.map(|(place, instance)| (place.clone(), self.marked(instance))).collect();
        let held = self.held.lock().clone();
        let is_new = |(place, instance): &(&InstancePlace, &Instance)| {
            held.get(*place) != Some(*instance) || !there.shown.contains(*place)
        };
        let new = wanted.iter().filter(is_new).map(|(place, instance)| async move {
            let done = to.register(Method::POST, &place.0, instance).await;
            done.map_err(|why| format!("{}: {why}", place.0))?;
            self.held.lock().insert(place.clone(), instance.clone());
            Ok::<_, String>(())
        });
        let done: Vec<_> = stream::iter(new).buffer_unordered(AT_ONCE).collect().await;

        let over = held.iter().filter(|(place, _)| !wanted.contains_key(*place));
        let over = over.map(|(place, instance)| async move {
            // Where it has come to this side itself, it may be one with what was shown: that is left to end.
            if there.shown.contains(place) || !there.own.contains_key(place) {
                to.register(Method::DELETE, &place.0, instance).await?;
            }
            self.held.lock().remove(place);
            Ok::<_, String>(())
        });
        let gone: Vec<_> = stream::iter(over).buffer_unordered(AT_ONCE).collect().await;
        done.into_iter().chain(gone).collect()
    }

    /// Shows nothing any more.
    pub(super) async fn withdraw(&self, to: &Nacos) {
        let held = std::mem::take(&mut *self.held.lock());
        for ((name, _), instance) in held {
            if let Err(why) = to.register(Method::DELETE, &name, &instance).await {
                complain(&format!("{name}: {why}"));
            }
        }
    }
}
