//! Persistent instances, which both clusters are to have: nobody registers them again.

use std::collections::{BTreeMap, BTreeSet};

use hyper::Method;

use super::mirror::{ClusterInstances, InstancePlace};
use super::sides::{ChangedSide, Side, Sides, change, seems_ill, tell};
use crate::administer::nacos::{Instance, Nacos};

/// See the module. What each side had at the last look.
#[derive(Default)]
pub(super) struct Persistent(BTreeMap<InstancePlace, [Option<Instance>; 2]>);

/// What is said of an instance. Each cluster finds out by itself how it is.
fn said(instance: &Instance) -> Instance {
    Instance { is_healthy: true, ..instance.clone() }
}

async fn find(nacos: &Nacos, (name, place): &InstancePlace) -> Result<Option<Instance>, String> {
    let service = nacos.service(name).await?;
    let mut all = service.iter().flat_map(|service| service.persistent());
    Ok(all.find(|it| it.place() == *place).map(said))
}

impl Persistent {
    /// Registers on one side what is new or different on the other, and takes back what is gone. One that is on one
    /// side alone is new there, unless both were seen with it.
    pub(super) async fn look(
        &mut self,
        sides: Sides<'_>,
        registered: [&ClusterInstances; 2],
        trusts_losses: bool,
    ) -> Result<(), String> {
        let held = registered.map(|it| &it.persistent);
        for side in [Side::There, Side::Here] {
            let had = self.0.iter().filter(|(_, seen)| side.of(seen.each_ref()).is_some());
            let had: Vec<_> = had.map(|(place, _)| place).collect();
            let lost = had.iter().filter(|place| !side.of(held).contains_key(**place)).count();
            if !trusts_losses && seems_ill(lost, had.len()) {
                let (here, elsewhere) = (side.shown(), side.other().shown());
                return Err(format!(
                    "{lost} persistent instances are gone {here}: none is taken back {elsewhere} until they are \
                     back, or until this is started again with --trust-losses"
                ));
            }
        }
        let places = held.into_iter().flat_map(BTreeMap::keys).chain(self.0.keys());
        let places: BTreeSet<InstancePlace> = places.cloned().collect();
        let mut failed = Ok(());
        for place in places {
            let mut now = held.map(|it| it.get(&place).map(said));
            let before = self.0.get(&place).cloned().unwrap_or_default();
            let side = match change(&now, &before) {
                ChangedSide::None => None,
                ChangedSide::At(side) => Some(side),
                ChangedSide::Both => Some(Side::There),
            };
            if let Some(side) = side {
                // The other cluster knows best how it is there; until it has looked, this one does.
                let [known, other] = [side, side.other()].map(|it| it.of(held).get(&place));
                let is_healthy = other.or(known).is_none_or(|it| it.is_healthy);
                let both = now.each_ref().map(Option::as_ref);
                match carry(sides, &place, side, both, is_healthy).await {
                    Ok(next) => now = next,
                    Err(why) => {
                        failed = Err(format!("{}: {why}", place.0));
                        continue;
                    }
                }
            }
            if now == [None, None] {
                self.0.remove(&place);
            } else {
                self.0.insert(place, now);
            }
        }
        failed
    }
}

/// Has the other side have what this one has. Gives what both have then.
async fn carry(
    sides: Sides<'_>,
    place: &InstancePlace,
    side: Side,
    now: [Option<&Instance>; 2],
    is_healthy: bool,
) -> Result<[Option<Instance>; 2], String> {
    let (name, (ip, port, _)) = place;
    let other = side.other().of(sides);
    let (wanted, there) = (side.of(now).cloned(), side.other().of(now));
    let done = match (&wanted, there) {
        (Some(wanted), _) => {
            let (method, done) = match there {
                Some(_) => (Method::PUT, "changed"),
                None => (Method::POST, "registered"),
            };
            other.register(method, name, &Instance { is_healthy, ..wanted.clone() }).await?;
            done
        }
        (None, Some(gone)) => {
            // A list may lack a service that has moved from one of its pages to another.
            if find(side.of(sides), place).await?.is_some() {
                return Ok([there.cloned(), there.cloned()]);
            }
            other.register(Method::DELETE, name, gone).await?;
            "taken back"
        }
        (None, None) => return Ok([None, None]),
    };
    tell(&format!("{name} {ip}:{port}: {done}, as {}", side.shown()));
    // Where somebody has taken it back meanwhile the next look sees that.
    let found = find(other, place).await?.or_else(|| there.filter(|_| wanted.is_some()).cloned());
    Ok(match side {
        Side::There => [wanted, found],
        Side::Here => [found, wanted],
    })
}
