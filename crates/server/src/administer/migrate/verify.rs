//! Whether both clusters have the same, who is still at the old one, and the end of the way.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;

use super::inventory::Choice;
use super::mirror::MARK;
use super::progress::Progress;
use super::{AT_ONCE, is_reserved, listed, marker, services};
use crate::administer::Printout;
use crate::administer::data::{Desk, Name, PUBLIC};
use crate::administer::nacos::{Nacos, NacosService};
use crate::administer::show::{row, table};

/// What differs, and who is where.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Verification {
    /// Configurations of the other cluster.
    there: usize,
    /// On both sides, with one content.
    equal: usize,
    only_there: Vec<String>,
    only_here: Vec<String>,
    different: Vec<String>,
    /// Services whose instances, or what is said of them, are not the same on both sides.
    services: Vec<String>,
    equal_services: usize,
    /// Addresses that listen to configurations.
    listeners_there: BTreeSet<String>,
    listeners_here: BTreeSet<String>,
    /// Addresses that are told of changes of services.
    subscribers_there: BTreeSet<String>,
    subscribers_here: BTreeSet<String>,
    /// Instances that are registered there by themselves, and not only shown.
    instances_there: BTreeSet<String>,
    instances_here: BTreeSet<String>,
}

impl Verification {
    const fn is_equal(&self) -> bool {
        self.only_there.is_empty()
            && self.only_here.is_empty()
            && self.different.is_empty()
            && self.services.is_empty()
    }
}

async fn namespaces(
    there: &Nacos,
    here: &Nacos,
    choice: &Choice,
) -> Result<BTreeSet<String>, String> {
    let mut all = BTreeSet::from([PUBLIC.to_owned()]);
    for side in [there, here] {
        all.extend(side.namespaces().await?.into_iter().map(|[id, ..]| id));
    }
    all.retain(|id| choice.has(id));
    all.extend(choice.unlisted(all.clone().into_iter()));
    Ok(all)
}

async fn compare(there: &Nacos, here: &Nacos, choice: &Choice) -> Result<Verification, String> {
    let mut compared = Verification::default();
    let namespaces = namespaces(there, here, choice).await?;
    let [mut old, mut new] = [BTreeMap::new(), BTreeMap::new()];
    for namespace in &namespaces {
        old.extend(there.configs(namespace).await?);
        new.extend(here.configs(namespace).await?);
    }
    old.retain(|name, _| !is_reserved(name));
    new.retain(|name, _| !is_reserved(name));
    for (name, md5) in &old {
        match new.get(name) {
            None => compared.only_there.push(name.to_string()),
            Some(other) if other == md5 => compared.equal += 1,
            Some(_) => compared.different.push(name.to_string()),
        }
    }
    compared.there = old.len();
    let is_only_here = |name: &&Name| !old.contains_key(*name);
    compared.only_here = new.keys().filter(is_only_here).map(ToString::to_string).collect();

    let progress = Progress::new("ask who listens", old.len());
    let progress = &progress;
    // Of each one, however long that takes: a client that is missed loses its server.
    let asked = old.keys().map(|name| async move {
        let both = (there.listeners(name).await?, here.listeners(name).await?);
        let is_equal = there.beta(name).await? == here.beta(name).await?;
        progress.step();
        Ok::<_, String>((both, (!is_equal).then(|| format!("{name} (beta)"))))
    });
    let mut listeners = stream::iter(asked).buffer_unordered(AT_ONCE);
    while let Some(((old, new), beta)) = listeners.try_next().await? {
        compared.different.extend(beta);
        compared.listeners_there.extend(old);
        compared.listeners_here.extend(new);
    }
    drop(listeners);

    let [old, new] =
        [services_of(there, &namespaces).await?, services_of(here, &namespaces).await?];
    compared.subscribers_there = subscribers(there, &old).await?;
    compared.subscribers_here = subscribers(here, &new).await?;
    let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    for name in names {
        let is_said = match old.get(name).filter(|it| it.is_made()) {
            Some(made) => {
                services::compare(made, new.get(name)) == services::ServiceComparison::Same
            }
            None => true,
        };
        let [old, new] = [&old, &new].map(|all| all.get(name).map(places).unwrap_or_default());
        if is_said && old.keys().eq(new.keys()) {
            compared.equal_services += 1;
        } else {
            compared.services.push(name.to_string());
        }
        let own = |all: &BTreeMap<String, bool>| {
            let own = all.iter().filter(|(_, is_shown)| !**is_shown);
            own.map(|(place, _)| format!("{name} {place}")).collect::<Vec<_>>()
        };
        compared.instances_there.extend(own(&old));
        compared.instances_here.extend(own(&new));
    }
    Ok(compared)
}

async fn services_of(
    side: &Nacos,
    namespaces: &BTreeSet<String>,
) -> Result<BTreeMap<Name, NacosService>, String> {
    let mut names = Vec::new();
    for namespace in namespaces {
        names.extend(side.services(namespace).await?);
    }
    let read = names.iter().map(|name| side.service(name));
    let all: Vec<_> = stream::iter(read).buffered(AT_ONCE).try_collect().await?;
    Ok(all.into_iter().flatten().map(|service| (service.name.clone(), service)).collect())
}

async fn subscribers(
    side: &Nacos,
    services: &BTreeMap<Name, NacosService>,
) -> Result<BTreeSet<String>, String> {
    let asked = services.keys().map(|name| side.subscribers(name));
    let all: Vec<_> = stream::iter(asked).buffer_unordered(AT_ONCE).try_collect().await?;
    Ok(all.into_iter().flatten().collect())
}

/// Where the instances of a service are that clients get, and whether each is only shown there.
fn places(service: &NacosService) -> BTreeMap<String, bool> {
    let given = service.instances.iter().filter(|it| it.is_enabled);
    // Persistent ones stay where they are until the old cluster ends.
    let is_shown = |it: &crate::administer::nacos::Instance| {
        !it.is_ephemeral || it.metadata.contains_key(MARK)
    };
    given.map(|it| (format!("{}:{}", it.ip, it.port), is_shown(it))).collect()
}

fn shown(compared: &Verification) -> String {
    let Verification { equal, equal_services, .. } = compared;
    let mut text = format!("{equal} configurations and {equal_services} services are equal\n");
    listed(&mut text, "ONLY THERE", &compared.only_there);
    listed(&mut text, "ONLY HERE", &compared.only_here);
    listed(&mut text, "DIFFERENT", &compared.different);
    listed(&mut text, "DIFFERENT SERVICES", &compared.services);
    let counts = |all: &BTreeSet<String>| all.len().to_string();
    text.push('\n');
    text.push_str(&table(&[
        row(["", "THERE", "HERE"]),
        row([
            "clients that listen to configurations".to_owned(),
            counts(&compared.listeners_there),
            counts(&compared.listeners_here),
        ]),
        row([
            "clients that look for services".to_owned(),
            counts(&compared.subscribers_there),
            counts(&compared.subscribers_here),
        ]),
        row([
            "instances that registered".to_owned(),
            counts(&compared.instances_there),
            counts(&compared.instances_here),
        ]),
    ]));
    text
}

/// Says what differs.
pub(super) async fn verify(
    desk: &Desk,
    there: &Nacos,
    here: &Nacos,
    choice: &Choice,
) -> Result<Printout, String> {
    let compared = compare(there, here, choice).await?;
    let text = if desk.is_json { format!("{:#}\n", json!(compared)) } else { shown(&compared) };
    Ok(Printout { healthy: compared.is_equal(), text })
}

/// Ends what follows, once nobody needs the old cluster.
pub(super) async fn finish(
    desk: &Desk,
    there: &Nacos,
    here: &Nacos,
    choice: &Choice,
    is_forced: bool,
) -> Result<Printout, String> {
    if !is_forced {
        let compared = compare(there, here, choice).await?;
        let clients = compared.listeners_there.iter().chain(&compared.subscribers_there);
        let left: Vec<_> = clients.chain(&compared.instances_there).cloned().collect();
        if !left.is_empty() || !compared.is_equal() {
            if desk.is_json {
                let text = format!("{:#}\n", json!({"finished": false, "compared": compared}));
                return Ok(Printout { text, healthy: false });
            }
            let mut text = shown(&compared);
            listed(&mut text, "STILL THERE", &left);
            text.push_str("not finished: --force ends it although something is left there\n");
            return Ok(Printout { text, healthy: false });
        }
    }
    if here.config(&marker()).await?.content().is_some() {
        here.remove(&marker()).await?;
    }
    let text = if desk.is_json {
        format!("{:#}\n", json!({"finished": true}))
    } else {
        "finished: nothing follows any more, and the old cluster can be ended\n".to_owned()
    };
    Ok(text.into())
}
