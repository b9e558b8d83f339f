//! What belongs to a configuration beside its content, and is to be the same on both sides: what is said of it, and
//! its beta release. No list tells either, so some configurations are asked about at each look, one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use futures_util::{StreamExt, stream};

use super::AT_ONCE;
use super::sides::{ChangedSide, Side, Sides, change, tell};
use crate::administer::data::{About, Live, Name};
use crate::administer::nacos::Release;
use crate::clock::unix_ms;

/// Configurations that are asked about at one look.
const AT_A_LOOK: usize = 100;

/// What all releases of Nacos tell of a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CommonDetails {
    content_type: String,
    description: String,
    tags: BTreeSet<String>,
    app: String,
}

impl CommonDetails {
    fn of(live: &Live) -> Self {
        let said = |key| live.text(key).unwrap_or_default().to_owned();
        let tags = said("configTags");
        let tags = tags.split(',').map(str::trim).filter(|tag| !tag.is_empty());
        // Servers before 2.3 keep TOML as text.
        let content_type = live.text("type").filter(|it| !matches!(*it, "" | "toml"));
        Self {
            content_type: content_type.unwrap_or("text").to_owned(),
            description: said("desc"),
            tags: tags.map(str::to_owned).collect(),
            app: said("appName"),
        }
    }
}

/// All that is said of what one side has, for a publish on the other. What is empty is said, too, or else it would
/// stay; what this side does not tell stays.
pub(super) fn about(from: &Live, to: &Live, name: &Name) -> About {
    let (ours, theirs) = (About::of(from, name), About::of(to, name));
    let said = |key| Some(from.text(key).unwrap_or_default().to_owned());
    let content_type = match (from.text("type"), to.text("type")) {
        // That may be all that a server before 2.3 can say of it.
        (Some("text"), Some("toml")) => Some("toml"),
        (known, _) => known,
    };
    About {
        content_type: content_type.map(str::to_owned),
        description: said("desc"),
        tags: said("configTags"),
        app: said("appName"),
        r#use: ours.r#use.or(theirs.r#use),
        effect: ours.effect.or(theirs.effect),
        schema: ours.schema.or(theirs.schema),
        ..ours
    }
}

/// What clients at some addresses get instead.
type Beta = Option<(Release, String)>;

/// See the module.
pub(super) struct Details {
    /// What each side said at the last look.
    said: BTreeMap<Name, [CommonDetails; 2]>,
    /// The releases that either side had.
    betas: BTreeMap<Name, [Beta; 2]>,
    /// Whose turn it was last.
    last: Option<Name>,
    /// In milliseconds since 1970.
    begun: u64,
    /// No earlier process has seen them all: what was there before this one is a copy of the old cluster's.
    is_copy: bool,
    /// Each configuration has had its turn, in this process or an earlier one.
    has_seen_all: bool,
    /// None was passed over since the first one had its turn.
    is_whole: bool,
}

impl Details {
    pub(super) fn new(is_copy: bool) -> Self {
        let (said, betas) = (BTreeMap::new(), BTreeMap::new());
        let (has_seen_all, is_whole) = (!is_copy, true);
        Self { said, betas, last: None, begun: unix_ms(), is_copy, has_seen_all, is_whole }
    }

    pub(super) const fn has_seen_all(&self) -> bool {
        self.has_seen_all
    }

    /// Both sides have been given the same.
    pub(super) fn note(&mut self, name: &Name, live: &Live) {
        let said = CommonDetails::of(live);
        self.said.insert(name.clone(), [said.clone(), said]);
    }

    /// The next ones of those that are there.
    fn next(&mut self, all: &BTreeMap<Name, String>) -> Vec<Name> {
        self.said.retain(|name, _| all.contains_key(name));
        self.betas.retain(|name, _| all.contains_key(name));
        let after = self.last.take().map_or(Bound::Unbounded, Bound::Excluded);
        let names = all.range((after, Bound::Unbounded)).map(|(name, _)| name.clone());
        let names: Vec<_> = names.take(AT_A_LOOK).collect();
        self.last = names.last().filter(|_| names.len() == AT_A_LOOK).cloned();
        names
    }

    /// A look has ended, and perhaps each of its configurations has had its turn.
    fn note_turn(&mut self, is_whole: bool) {
        self.is_whole &= is_whole;
        // The next look begins with the first one again.
        if self.last.is_none() {
            self.has_seen_all |= self.is_whole;
            self.is_whole = true;
        }
    }

    /// Makes equal what differs, of some of the configurations that have one content on both sides. Gives what went
    /// wrong.
    pub(super) async fn look(
        &mut self,
        sides: Sides<'_>,
        all: &BTreeMap<Name, String>,
    ) -> Vec<String> {
        let read = self.next(all).into_iter().map(|name| async move {
            let [there, here] = sides;
            let both = async {
                let lives = [there.config(&name).await?, here.config(&name).await?];
                Ok::<_, String>((lives, [there.beta(&name).await?, here.beta(&name).await?]))
            };
            (both.await, name)
        });
        let mut read = stream::iter(read).buffered(AT_ONCE / 2);
        let (mut failed, mut is_whole) = (Vec::new(), true);
        while let Some((both, name)) = read.next().await {
            let (lives, betas) = match both {
                Ok(both) => both,
                // The side that does not answer will not tell of the others either.
                Err(why) => {
                    failed.push(why);
                    is_whole = false;
                    break;
                }
            };
            // The next look at the contents sees what was changed meanwhile.
            let is_equal = lives[0].content().is_some() && lives[0].md5() == lives[1].md5();
            if !is_equal || lives.iter().any(Live::is_decrypted) {
                continue;
            }
            for done in [
                self.carry_said(sides, &name, lives).await,
                self.carry_beta(sides, &name, betas).await,
            ] {
                failed.extend(done.err().map(|why| format!("{name}: {why}")));
            }
        }
        self.note_turn(is_whole);
        failed
    }

    async fn carry_said(
        &mut self,
        sides: Sides<'_>,
        name: &Name,
        lives: [Live; 2],
    ) -> Result<(), String> {
        let mut now = lives.each_ref().map(CommonDetails::of);
        let changed = match self.said.get(name) {
            Some(before) => change(&now, before),
            None if now[0] == now[1] => ChangedSide::None,
            None => ChangedSide::Both,
        };
        let side = match changed {
            ChangedSide::None => None,
            ChangedSide::At(side) => Some(side),
            ChangedSide::Both => {
                let [old, new] = lives.each_ref().map(|live| live.number("modifyTime"));
                let is_copy = self.is_copy && old.max(new) < self.begun;
                Some(if is_copy || old >= new { Side::There } else { Side::Here })
            }
        };
        if let Some(side) = side {
            let (from, to) = (side.of(lives.each_ref()), side.other().of(lives.each_ref()));
            let other = side.other().of(sides);
            let content = from.content().unwrap_or_default();
            other.publish(name, (content, &about(from, to, name)), to.md5().as_deref()).await?;
            tell(&format!("{name}: what is said of it is taken over from {}", side.shown()));
            *side.other().of(now.each_mut()) = CommonDetails::of(&other.config(name).await?);
        }
        self.said.insert(name.clone(), now);
        Ok(())
    }

    /// One that is on one side alone is new there, unless both were seen with it.
    async fn carry_beta(
        &mut self,
        sides: Sides<'_>,
        name: &Name,
        mut now: [Beta; 2],
    ) -> Result<(), String> {
        let before = self.betas.remove(name).unwrap_or_default();
        let side = match change(&now, &before) {
            ChangedSide::None => None,
            ChangedSide::At(side) => Some(side),
            ChangedSide::Both => Some(Side::There),
        };
        if let Some(side) = side {
            let other = side.other().of(sides);
            let done = match side.of(now.each_ref()) {
                Some((release, content)) => other.release(name, release, content).await,
                None => other.end_beta(name).await,
            };
            if let Err(why) = done {
                self.betas.insert(name.clone(), before);
                return Err(why);
            }
            tell(&format!("{name}: its beta release is as {}", side.shown()));
            // Where somebody has ended it meanwhile the next look sees that.
            let wanted = side.of(now.each_ref()).clone();
            *side.other().of(now.each_mut()) = other.beta(name).await?.or(wanted);
        }
        if now != [None, None] {
            self.betas.insert(name.clone(), now);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_has_its_turn() {
        let name = |number: usize| Name::new("public", "G", &format!("{number:04}"));
        let mut all: BTreeMap<_, _> = (0..250).map(|it| (name(it), String::new())).collect();
        let mut details = Details::new(true);
        let mut counts = |all: &_| details.next(all).len();
        assert_eq!([counts(&all), counts(&all), counts(&all), counts(&all)], [100, 100, 50, 100]);
        all.retain(|it, _| *it < name(100));
        assert_eq!([counts(&all), counts(&all)], [0, 100]);
    }

    #[test]
    fn all_are_seen_once_none_was_passed_over() {
        let name = |number: usize| Name::new("public", "G", &format!("{number:04}"));
        let all: BTreeMap<_, _> = (0..150).map(|it| (name(it), String::new())).collect();
        let mut details = Details::new(true);
        let mut looked = |is_whole| {
            details.next(&all);
            details.note_turn(is_whole);
            details.has_seen_all()
        };
        let seen = [looked(true), looked(false), looked(true), looked(true)];
        assert_eq!(seen, [false, false, false, true]);
        assert!(Details::new(false).has_seen_all());
    }

    #[test]
    fn what_one_side_does_not_tell_stays_on_the_other() {
        let name = Name::new("public", "G", "a.yaml");
        let from = Live::new(json!({"type": "yaml", "desc": null, "configTags": "a"}));
        let to = Live::new(json!({"type": "text", "desc": "old", "use": "u", "configTags": "b"}));
        let about = about(&from, &to, &name);
        let said = [&about.content_type, &about.description, &about.tags, &about.r#use];
        assert_eq!(said.map(|it| it.as_deref()), [Some("yaml"), Some(""), Some("a"), Some("u")]);
        let tags = |text: &str| CommonDetails::of(&Live::new(json!({"configTags": text})));
        assert_eq!(tags("a,b"), tags("b, a"));
    }

    #[test]
    fn toml_stays_so_although_old_servers_call_it_text() {
        let name = Name::new("public", "G", "a");
        let [text, toml, yaml] =
            ["text", "toml", "yaml"].map(|known| Live::new(json!({"type": known})));
        assert_eq!(CommonDetails::of(&text), CommonDetails::of(&toml));
        for (from, to, want) in
            [(&text, &toml, "toml"), (&toml, &text, "toml"), (&text, &yaml, "text")]
        {
            assert_eq!(about(from, to, &name).content_type.as_deref(), Some(want));
        }
    }
}
