//! Keeps two clusters equal while clients go from one to the other: changes of configurations in either direction,
//! persistent instances on both, and the other instances of each side shown on the other.
#![expect(clippy::indexing_slicing, reason = "what a JSON value has not is null there")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::content::Md5;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::details::{Details, about};
use super::inventory::Choice;
use super::mirror::{ClusterInstances, Mirror};
use super::persistent::Persistent;
use super::sides::{Side, Sides, seems_ill, tell};
use super::{is_reserved, marker, reserved_note};
use crate::access::tokens::random_text;
use crate::administer::Printout;
use crate::administer::data::{About, Desk, Live, Name, PUBLIC, publish};
use crate::administer::nacos::Nacos;
use crate::administer::show::complain;
use crate::clock::unix_ms;

/// How often it is written down that both are equal.
const NOTE_EVERY: Duration = Duration::from_secs(60);
/// What clocks may differ by, and what databases cut off, in milliseconds.
const CLOCKS_DIFFER: u64 = 60_000;

/// Names that are written down of configurations that are not equal.
const MOST_UNSETTLED: usize = 1000;

/// When configurations were equal last, or on neither side, in milliseconds since 1970; 0: nobody knows of it.
type Unsettled = BTreeMap<Name, u64>;

/// What a side has: md5s by name.
type Contents = BTreeMap<Name, String>;

/// What is to be done for one configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Due {
    Nothing,
    /// What this side has is for both.
    Publish(Side),
    /// This side has removed it.
    Remove(Side),
    /// Nobody knows which side is right.
    Ask,
}

/// Compares both sides with what they had when they were equal.
fn due(there: Option<&String>, here: Option<&String>, before: Option<&String>) -> Due {
    match (there, here, before) {
        (there, here, _) if there == here => Due::Nothing,
        (Some(_), Some(here), Some(before)) if here == before => Due::Publish(Side::There),
        (Some(there), Some(_), Some(before)) if there == before => Due::Publish(Side::Here),
        (Some(there), None, Some(before)) if there == before => Due::Remove(Side::Here),
        (None, Some(here), Some(before)) if here == before => Due::Remove(Side::There),
        // It was changed on one side and removed on the other: no change is lost.
        (Some(_), None, Some(_)) => Due::Publish(Side::There),
        (None, Some(_), Some(_)) => Due::Publish(Side::Here),
        _ => Due::Ask,
    }
}

/// See the module.
struct Follower<'a> {
    sides: Sides<'a>,
    choice: &'a Choice,
    /// What both had when they were equal.
    before: Contents,
    /// Those that could not be made equal.
    unsettled: Unsettled,
    /// When the last look began that has compared all.
    looked_at: u64,
    /// Nothing was compared yet: what differs did so before this process.
    is_first: bool,
    /// When an earlier process saw that they were equal, in milliseconds since 1970; 0: none did.
    equal_at: u64,
    trusts_losses: bool,
    details: Details,
    persistent: Persistent,
    /// What has failed, so that it is told once.
    failed: BTreeSet<String>,
    /// Reserved configs of the source that have been reported as skipped.
    skipped: BTreeSet<Name>,
}

/// The configuration that says that something follows, as this process wrote it last.
struct Marker<'a> {
    desk: &'a Desk,
    /// Whose it is, under `follower`, and what it has seen.
    known: Value,
    text: Option<String>,
}

impl Marker<'_> {
    /// Writes when both were equal, but for some.
    async fn note(&mut self, equal_at: u64, unsettled: &Unsettled) -> Result<(), String> {
        // What was written before goes on to be true.
        if unsettled.len() > MOST_UNSETTLED {
            return Ok(());
        }
        self.known["equalAt"] = json!(equal_at);
        let names = unsettled.iter().map(|(name, at)| (name.to_string(), json!(at)));
        self.known["unsettled"] = Value::Object(names.collect());
        let text = self.known.to_string();
        let about = About { content_type: Some("json".to_owned()), ..About::default() };
        let md5 = self.text.as_ref().map(|text| Md5::of(text.as_bytes()).to_string());
        // Once somebody has removed it, it stays so.
        let before = Live::new(md5.map_or(Value::Null, |md5| json!({"md5": md5})));
        self.desk.change(&[publish(&marker(), &text, &about, &before)], false).await?;
        self.text = Some(text);
        Ok(())
    }

    /// Why this process is to follow no more, if so.
    async fn end(&self) -> Option<FollowEnd> {
        let live = self.desk.live(&marker()).await.ok()?;
        let Some(text) = live.content() else { return Some(FollowEnd::Finished) };
        let read: Value = serde_json::from_str(text).unwrap_or_default();
        (read["follower"] != self.known["follower"]).then_some(FollowEnd::Replaced)
    }
}

/// Why nothing follows any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FollowEnd {
    /// The process was told to.
    Told,
    /// By `quorate migrate finish`.
    Finished,
    /// Another process follows since: two would undo each other's work.
    Replaced,
}

/// Follows until it is told to end, until somebody finishes, or until another process does so.
pub(super) async fn follow(
    desk: &Desk,
    (url, there): (&str, Nacos),
    here: Nacos,
    choice: &Choice,
    (every, trusts_losses): (Duration, bool),
) -> Result<Printout, String> {
    let text = desk.live(&marker()).await?.content().map(str::to_owned);
    let read: Value =
        text.as_deref().and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
    let follower = random_text(16)?;
    let known = json!({"from": url, "namespaces": choice.namespaces, "follower": follower});
    // What was compared with another cluster, or only in part, says nothing of this one.
    let is_same = read["from"] == known["from"] && read["namespaces"] == known["namespaces"];
    let equal_at = read["equalAt"].as_u64().filter(|_| is_same).unwrap_or_default();
    let has_seen_details = is_same && read["detailsSeen"] == true;
    let mut marker = Marker { desk, known, text };
    marker.known["detailsSeen"] = json!(has_seen_details);
    let unsettled = read["unsettled"].as_object().filter(|_| is_same).into_iter().flatten();
    let unsettled = unsettled
        .filter_map(|(name, at)| Some((Name::read(name, PUBLIC).ok()?, at.as_u64()?)))
        .collect();
    marker.note(equal_at, &unsettled).await?;
    let mut follower = Follower {
        sides: [&there, &here],
        choice,
        before: Contents::new(),
        unsettled,
        looked_at: 0,
        is_first: true,
        equal_at,
        trusts_losses,
        details: Details::new(!has_seen_details),
        persistent: Persistent::default(),
        failed: BTreeSet::new(),
        skipped: BTreeSet::new(),
    };
    tell(&format!("follows {url}; quorate migrate finish ends it"));
    let [of_there, of_here] = [Mirror::new(url), Mirror::new("quorate")];
    let listen = |kind| signal(kind).map_err(|error| error.to_string());
    let mut ended = listen(SignalKind::terminate())?;
    let mut interrupted = listen(SignalKind::interrupt())?;
    let look = async {
        let mut noted = None::<Instant>;
        loop {
            let begun = unix_ms();
            let is_due = noted.is_none_or(|last| last.elapsed() >= NOTE_EVERY);
            let looked = follower.look([&of_there, &of_here]).await;
            if looked == Ok(true) {
                follower.looked_at = begun;
            }
            match looked {
                Ok(true) if is_due => {
                    // Of many configurations only some have been asked about by now.
                    marker.known["detailsSeen"] = json!(follower.details.has_seen_all());
                    match marker.note(begun, &follower.unsettled).await {
                        Ok(()) => noted = Some(Instant::now()),
                        Err(why) => match marker.end().await {
                            Some(end) => return end,
                            None => follower.complain(&why),
                        },
                    }
                }
                Ok(_) => {}
                Err(why) => follower.complain(&why),
            }
            tokio::time::sleep(every).await;
            if let Some(end) = marker.end().await {
                return end;
            }
        }
    };
    let end = tokio::select! {
        end = look => end,
        _ = ended.recv() => FollowEnd::Told,
        _ = interrupted.recv() => FollowEnd::Told,
        never = of_there.beat(&here) => match never {},
        never = of_here.beat(&there) => match never {},
    };
    if end == FollowEnd::Replaced {
        // That one shows the instances by now.
        return Err("another quorate migrate follow has taken over".to_owned());
    }
    if end == FollowEnd::Told && follower.looked_at > 0 {
        let noted = marker.note(follower.looked_at, &follower.unsettled).await;
        noted.unwrap_or_else(|why| follower.complain(&why));
    }
    of_there.withdraw(&here).await;
    of_here.withdraw(&there).await;
    let why = if end == FollowEnd::Told { "told to end" } else { "finished" };
    Ok(format!("{why}: each side shows its own instances alone\n").into())
}

impl Follower<'_> {
    /// Tells a failure, unless it was told and nothing was well since.
    fn complain(&mut self, why: &str) {
        if self.failed.insert(why.to_owned()) {
            complain(why);
        }
    }

    /// The namespaces of both sides, which then both have.
    async fn namespaces(&self) -> Result<BTreeSet<String>, String> {
        let [old, new] = self.sides;
        let [there, here] = [old.namespaces().await?, new.namespaces().await?];
        let lacks = |side: &[[String; 3]], id: &String| {
            self.choice.has(id) && side.iter().all(|[known, ..]| known != id)
        };
        for namespace in there.iter().filter(|it| lacks(&here, &it[0])) {
            new.make_namespace(namespace).await?;
        }
        for namespace in here.iter().filter(|it| lacks(&there, &it[0])) {
            old.make_namespace(namespace).await?;
        }
        let ids = there.into_iter().chain(here).map(|[id, ..]| id);
        Ok(ids.chain([PUBLIC.to_owned()]).filter(|id| self.choice.has(id)).collect())
    }

    /// Lists the configs of one side that are synchronized.
    async fn contents(
        &mut self,
        side: Side,
        namespaces: &BTreeSet<String>,
    ) -> Result<Contents, String> {
        let mut all = Contents::new();
        for namespace in namespaces {
            all.extend(side.of(self.sides).configs(namespace).await?);
        }
        for name in all.keys().filter(|name| side == Side::There && is_reserved(name)) {
            if let Some(note) = reserved_note(name).filter(|_| self.skipped.insert(name.clone())) {
                tell(&note);
            }
        }
        all.retain(|name, _| !is_reserved(name));
        Ok(all)
    }

    /// Makes both sides equal; false: not all configurations could be compared.
    async fn look(&mut self, [of_there, of_here]: [&Mirror; 2]) -> Result<bool, String> {
        let namespaces = self.namespaces().await?;
        let compared = self.look_at_configs(&namespaces).await;
        let is_compared = compared.is_ok();
        let [old, new] = self.sides;
        let there = ClusterInstances::at(old, &namespaces).await?;
        let here = ClusterInstances::at(new, &namespaces).await?;
        let mut wrong = Vec::new();
        wrong.extend(of_there.show(&there, &here, new).await.err());
        wrong.extend(of_here.show(&here, &there, old).await.err());
        // A side that has lost its configurations may have lost its instances, too.
        if is_compared {
            let looked = self.persistent.look(self.sides, [&there, &here], self.trusts_losses);
            wrong.extend(looked.await.err());
            wrong.extend(self.details.look(self.sides, &self.before).await);
        }
        let is_equal = compared == Ok(true) && wrong.is_empty();
        compared.err().iter().chain(&wrong).for_each(|why| self.complain(why));
        if is_equal {
            self.failed.clear();
        }
        Ok(is_compared)
    }

    /// False: some could not be made equal.
    async fn look_at_configs(&mut self, namespaces: &BTreeSet<String>) -> Result<bool, String> {
        let there = self.contents(Side::There, namespaces).await?;
        let here = self.contents(Side::Here, namespaces).await?;
        self.believe(Side::There, &there, &here)?;
        self.believe(Side::Here, &here, &there)?;
        let names: BTreeSet<_> =
            there.keys().chain(here.keys()).chain(self.before.keys()).cloned().collect();
        let mut is_equal = true;
        for name in names {
            let (there, here) = (there.get(&name), here.get(&name));
            let done = match due(there, here, self.before.get(&name)) {
                Due::Nothing => Ok(there.cloned()),
                Due::Publish(side) => self.publish(&name, side, [there, here]).await,
                Due::Remove(side) => self.remove(&name, side, [there, here]).await,
                Due::Ask => self.settle(&name, [there, here]).await,
            };
            match done {
                Ok(md5) => {
                    self.unsettled.remove(&name);
                    match md5 {
                        Some(md5) => drop(self.before.insert(name, md5)),
                        None => drop(self.before.remove(&name)),
                    }
                }
                Err(why) => {
                    is_equal = false;
                    self.complain(&format!("{name}: {why}"));
                    let last = if self.is_first { self.equal_at } else { self.looked_at };
                    self.unsettled.entry(name).or_insert(last);
                }
            }
        }
        self.is_first = false;
        Ok(is_equal)
    }

    /// A side that seems to have lost much is asked again later: it may have been set up anew.
    fn believe(&self, side: Side, now: &Contents, other: &Contents) -> Result<(), String> {
        // After a start the other side tells what was there, if both were equal once.
        let before = match (self.is_first, self.equal_at) {
            (true, 0) => return Ok(()),
            (true, _) => other,
            (false, _) => &self.before,
        };
        // What could not be brought there is not gone.
        let is_lost =
            |name: &&Name| !now.contains_key(*name) && !self.unsettled.contains_key(*name);
        let lost = before.keys().filter(is_lost).count();
        if self.trusts_losses || !seems_ill(lost, before.len()) {
            return Ok(());
        }
        let (here, elsewhere) = (side.shown(), side.other().shown());
        Err(format!(
            "{lost} configurations are gone {here}: nothing is done {elsewhere} until they are back, or until \
             this is started again with --trust-losses"
        ))
    }

    /// Takes over what one side has; gives its md5.
    async fn publish(
        &mut self,
        name: &Name,
        side: Side,
        [there, here]: [Option<&String>; 2],
    ) -> Result<Option<String>, String> {
        let live = side.of(self.sides).config(name).await?;
        // It was removed meanwhile: the next look sees that.
        let Some(content) = live.content() else { return Ok(self.before.get(name).cloned()) };
        if live.is_decrypted() {
            return Err(
                "a plugin there decrypts it for whoever reads: it is not followed".to_owned()
            );
        }
        let replaced = side.other().of([there, here]);
        let to = side.other().of(self.sides);
        let about = about(&live, &to.config(name).await?, name);
        to.publish(name, (content, &about), replaced.map(String::as_str)).await?;
        self.details.note(name, &live);
        tell(&format!("{name}: taken over from {}", side.shown()));
        Ok(live.md5())
    }

    /// Removes what one side has removed. A list may lack what has moved from one of its pages to another, so
    /// both are asked once more.
    async fn remove(
        &self,
        name: &Name,
        side: Side,
        [there, here]: [Option<&String>; 2],
    ) -> Result<Option<String>, String> {
        let kept = there.or(here);
        let is_gone = side.of(self.sides).config(name).await?.content().is_none();
        let is_as_before = side.other().of(self.sides).config(name).await?.md5().as_ref() == kept;
        if !is_gone || !is_as_before {
            return Ok(self.before.get(name).or(kept).cloned());
        }
        side.other().of(self.sides).remove(name).await?;
        tell(&format!("{name}: removed, as {}", side.shown()));
        Ok(None)
    }

    /// Nothing is known of how it was.
    async fn settle(
        &mut self,
        name: &Name,
        both: [Option<&String>; 2],
    ) -> Result<Option<String>, String> {
        let [there, here] = self.sides;
        let lives = [there.config(name).await?, here.config(name).await?];
        let [old, new] = lives.each_ref().map(|live| live.number("modifyTime"));
        let last = self.unsettled.get(name).copied();
        let is_first = self.is_first || last.is_some();
        let equal_at = last.unwrap_or(self.equal_at);
        // Only what was there well before both were equal can have been removed since.
        let was_equal = |time: u64| is_first && time + CLOCKS_DIFFER <= equal_at;
        match both {
            [Some(_), None] if was_equal(old) => return self.remove(name, Side::Here, both).await,
            [None, Some(_)] if was_equal(new) => return self.remove(name, Side::There, both).await,
            [Some(_), None] => return self.publish(name, Side::There, both).await,
            [None, _] => return self.publish(name, Side::Here, both).await,
            [Some(_), Some(_)] => {}
        }
        // A copy is younger than what it is of: until both were equal once, the old cluster is right.
        let is_copy = is_first && equal_at == 0;
        let side = if is_copy || old > new { Side::There } else { Side::Here };
        let md5 = self.publish(name, side, both).await?;
        let (kept, other) = (side.shown(), side.other().shown());
        tell(&format!(
            "CONFLICT {name}: it was different on both sides; that of {kept} is on both now, that of {other} in \
             the history {other}"
        ));
        Ok(md5)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_side_that_changed_counts() {
        let [a, b, c] = ["a", "b", "c"].map(str::to_owned);
        for (there, here, before, want) in [
            (Some(&a), Some(&a), None, Due::Nothing),
            (None, None, Some(&a), Due::Nothing),
            (Some(&b), Some(&a), Some(&a), Due::Publish(Side::There)),
            (Some(&a), Some(&b), Some(&a), Due::Publish(Side::Here)),
            (Some(&a), None, Some(&a), Due::Remove(Side::Here)),
            (None, Some(&a), Some(&a), Due::Remove(Side::There)),
            (Some(&b), None, Some(&a), Due::Publish(Side::There)),
            (None, Some(&b), Some(&a), Due::Publish(Side::Here)),
            (Some(&b), Some(&c), Some(&a), Due::Ask),
            (Some(&b), Some(&c), None, Due::Ask),
            (Some(&b), None, None, Due::Ask),
            (None, Some(&b), None, Due::Ask),
        ] {
            assert_eq!(due(there, here, before), want, "{there:?} {here:?} {before:?}");
        }
    }
}
