//! Writes what an inventory has and this cluster has not.
#![expect(clippy::indexing_slicing, reason = "what a JSON value has not is null there")]

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_core::content::Md5;
use serde::Serialize;
use serde_json::{Value, json};

use super::AT_ONCE;
use super::inventory::{Inventory, SourceConfig};
use super::progress::Progress;
use super::services::{ServiceComparison, compare, copy_service};
use crate::administer::data::{
    About, Desk, Live, Name, NamespaceTask, check_content, has, is_same, parts, publish,
};
use crate::administer::good;
use crate::administer::import::AccessReport;
use crate::administer::nacos::{Nacos, Release};
use crate::administer::show::text;
use crate::operations::naming::switches::Switches;
use crate::text::pairs::encoded;

/// Configurations with earlier contents that are written together.
const WITH_VERSIONS: usize = 200;

/// The switches of naming that work here: what they are called where they are shown, and where they are set.
const SWITCHES: [(&str, &str); 8] = [
    ("clientBeatInterval", "clientBeatInterval"),
    ("defaultPushCacheMillis", "pushCacheMillis"),
    ("healthCheckEnabled", "check"),
    ("pushEnabled", "pushEnabled"),
    ("checkTimes", "healthCheckTimes"),
    ("lightBeatEnabled", "lightBeatEnabled"),
    ("defaultInstanceEphemeral", "defaultInstanceEphemeral"),
    ("tcpHealthParams", "tcpHealthParams"),
];

/// What came of all things of one kind.
#[derive(Debug, Default, Serialize)]
pub(super) struct Tally {
    pub(super) found: usize,
    pub(super) same: usize,
    pub(super) copied: usize,
    /// These are here and differ.
    pub(super) different: Vec<String>,
    /// These were refused, and why.
    pub(super) refused: Vec<String>,
}

/// What came of all of it.
#[derive(Debug, Default, Serialize)]
pub(super) struct CopyReport {
    pub(super) kinds: Vec<(&'static str, Tally)>,
    pub(super) access: Option<AccessReport>,
    pub(super) notes: Vec<String>,
}

/// Where it is written, and what may be done there.
pub(super) struct Copier<'a> {
    pub(super) desk: &'a Desk,
    pub(super) here: &'a Nacos,
    /// What is here and differs is overwritten.
    pub(super) replaces: bool,
    pub(super) is_dry_run: bool,
}

impl Copier<'_> {
    pub(super) async fn copy(&self, from: &Inventory) -> Result<CopyReport, String> {
        let kinds = vec![
            ("namespaces", self.namespaces(from).await?),
            ("configurations", self.configs(from).await?),
            ("releases", self.releases(from).await?),
            ("services", self.services(from).await?),
            ("switches", self.switches(&from.switches).await?),
        ];
        let access = match &from.access {
            None => None,
            Some(tables) => {
                let server = &self.desk.server;
                Some(tables.take_over(server, self.replaces, self.is_dry_run).await?)
            }
        };
        Ok(CopyReport { kinds, access, notes: from.notes.clone() })
    }

    async fn namespaces(&self, from: &Inventory) -> Result<Tally, String> {
        let there = self.here.namespaces().await?;
        let there: BTreeMap<_, _> = there.into_iter().map(|[id, title, _]| (id, title)).collect();
        let mut tally = Tally { found: from.namespaces.len(), ..Tally::default() };
        for (id, [title, purpose]) in &from.namespaces {
            match there.get(id) {
                Some(here) if here == title || title.is_empty() => tally.same += 1,
                Some(_) if !self.replaces => tally.different.push(id.clone()),
                known => {
                    let (own, name) =
                        (id.clone(), if title.is_empty() { id } else { title }.clone());
                    let task = match known {
                        Some(_) => NamespaceTask::Rename { id: own, name },
                        None => {
                            let description = purpose.clone();
                            NamespaceTask::Add { id: own, name: Some(name), description }
                        }
                    };
                    if !self.is_dry_run
                        && let Err(why) = task.perform(self.desk).await
                    {
                        tally.refused.push(format!("{id}: {why}"));
                        continue;
                    }
                    tally.copied += 1;
                }
            }
        }
        Ok(tally)
    }

    async fn configs(&self, from: &Inventory) -> Result<Tally, String> {
        let mut there = BTreeMap::new();
        for namespace in from.ids() {
            let path = format!("/quorate/v1/configs?namespace={}&", encoded(&namespace));
            for row in self.desk.rows(&path, "configs", usize::MAX).await?.0 {
                let [group, data_id] = ["group", "dataId"].map(|key| text(&row[key]));
                there.insert(Name::new(&namespace, &group, &data_id), row);
            }
        }
        let mut tally = Tally { found: from.configs.len(), ..Tally::default() };
        let (mut new, mut changes) = (Vec::new(), Vec::new());
        for (name, source) in &from.configs {
            let SourceConfig { content, about, versions, .. } = source;
            if let Err(why) = name.check().and_then(|()| check_content(name, content)) {
                tally.refused.push(why);
                continue;
            }
            let Some(row) = there.get(name) else {
                new.push((name, source));
                continue;
            };
            if has(row, content, about) {
                tally.same += 1;
                continue;
            }
            let live = self.desk.live(name).await?;
            if is_same(content, about, &live) {
                tally.same += 1;
            } else if self.replaces || self.is_begun(name, versions, &live).await? {
                changes.push(publish(name, content, about, &live));
            } else {
                tally.different.push(name.to_string());
            }
        }
        let unfit = tally.refused.len();
        tally.copied = new.len() + changes.len();
        if !self.is_dry_run {
            let progress = Progress::new("copy configurations", tally.copied);
            let (plain, with_versions): (Vec<_>, Vec<_>) =
                new.into_iter().partition(|(_, source)| source.versions.is_empty());
            changes.extend(plain.iter().filter_map(|(name, source)| step_of(name, source, 0)));
            self.make(changes, &mut tally.refused, &progress).await?;
            for some in with_versions.chunks(WITH_VERSIONS) {
                let mut refused: Vec<String> = Vec::new();
                for number in 0.. {
                    // Once one was refused, those after it would have nothing to stand upon.
                    let is_whole = |name: &Name| !refused.iter().any(|it| is_of(it, name));
                    let steps = some.iter().filter(|(name, _)| is_whole(name));
                    let steps = steps.filter_map(|(name, it)| step_of(name, it, number));
                    let steps: Vec<_> = steps.collect();
                    if steps.is_empty() {
                        break;
                    }
                    self.make(steps, &mut refused, &progress).await?;
                }
                // What is live there is worth more than what was before.
                let mut last = Vec::new();
                for (name, source) in some {
                    if refused.iter().any(|it| is_of(it, name)) {
                        let live = self.desk.live(name).await?;
                        last.push(publish(name, &source.content, &source.about, &live));
                    }
                }
                self.make(last, &mut tally.refused, &progress).await?;
            }
            tally.copied = tally.copied.saturating_sub(tally.refused.len() - unfit);
        }
        Ok(tally)
    }

    /// Whether a copy was broken off: all that was ever written here are the earlier contents up to this one.
    async fn is_begun(
        &self,
        name: &Name,
        versions: &[String],
        live: &Live,
    ) -> Result<bool, String> {
        match versions.iter().position(|it| live.content() == Some(it)) {
            Some(at) => Ok(usize::try_from(self.here.records(name).await?) == Ok(at + 1)),
            None => Ok(false),
        }
    }

    /// Makes changes, as many at a time as can be. Those that are refused are told, and the others made.
    async fn make(
        &self,
        changes: Vec<Value>,
        refused: &mut Vec<String>,
        progress: &Progress,
    ) -> Result<(), String> {
        for part in parts(&changes, false) {
            let mut part = part.to_vec();
            while !part.is_empty() {
                let answer =
                    self.desk.server.post("/quorate/v1/changes", &json!({"changes": part})).await?;
                if answer.status == 200 {
                    progress.steps(part.len());
                    break;
                }
                let said: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
                let at = said["change"].as_u64().and_then(|it| usize::try_from(it).ok());
                match at.and_then(|at| at.checked_sub(1)).filter(|at| *at < part.len()) {
                    Some(at) => {
                        let change = part.remove(at);
                        let it = &change["publish"];
                        let [namespace, group, data_id] =
                            ["namespace", "group", "dataId"].map(|key| text(&it[key]));
                        let why = text(&said["error"]);
                        refused.push(format!("{namespace}/{group}/{data_id}: {why}"));
                    }
                    None => return good(&answer).map(drop),
                }
            }
        }
        Ok(())
    }

    async fn releases(&self, from: &Inventory) -> Result<Tally, String> {
        let mut tally = Tally::default();
        let all = from.configs.iter().flat_map(|(name, source)| {
            source.releases.iter().map(move |(release, content)| (name, release, content))
        });
        for (name, release, content) in all {
            tally.found += 1;
            let (is_there, is_same) = match release {
                Release::Beta(_) => match self.here.beta(name).await? {
                    Some((known, there)) => (true, known == *release && there == *content),
                    None => (false, false),
                },
                Release::Tag(tag) => {
                    let there = self.here.tagged(name, tag).await?;
                    (there.is_some(), there.as_deref() == Some(&**content))
                }
            };
            if is_same {
                tally.same += 1;
            } else if is_there && !self.replaces {
                tally.different.push(shown(name, release));
            } else {
                tally.copied += 1;
                if !self.is_dry_run
                    && let Err(why) = self.here.release(name, release, content).await
                {
                    tally.copied -= 1;
                    tally.refused.push(format!("{}: {why}", shown(name, release)));
                }
            }
        }
        Ok(tally)
    }

    async fn services(&self, from: &Inventory) -> Result<Tally, String> {
        // The others come with their instances.
        let made: Vec<_> = from.services.iter().filter(|it| it.is_made()).collect();
        let mut tally = Tally { found: made.len(), ..Tally::default() };
        let progress = &Progress::new("copy services", made.len());
        let work = made.into_iter().map(|service| async move {
            let there = self.here.service(&service.name).await?;
            progress.step();
            let compared = compare(service, there.as_ref());
            let is_kept = compared == ServiceComparison::Different && !self.replaces;
            if compared == ServiceComparison::Same || is_kept || self.is_dry_run {
                return Ok::<_, String>((service, compared, Ok(())));
            }
            let done = copy_service(self.here, service, there.as_ref()).await;
            Ok((service, compared, done))
        });
        let mut work = stream::iter(work).buffered(AT_ONCE);
        while let Some((service, compared, done)) = work.try_next().await? {
            match (compared, done) {
                (_, Err(why)) => tally.refused.push(format!("{}: {why}", service.name)),
                (ServiceComparison::Same, Ok(())) => tally.same += 1,
                (ServiceComparison::Different, Ok(())) if !self.replaces => {
                    tally.different.push(service.name.to_string());
                }
                (ServiceComparison::Different | ServiceComparison::Absent, Ok(())) => {
                    tally.copied += 1
                }
            }
        }
        Ok(tally)
    }

    async fn switches(&self, wanted: &Value) -> Result<Tally, String> {
        let mut tally = Tally::default();
        if wanted.is_null() {
            return Ok(tally);
        }
        let there = self.here.switches().await?;
        let usual = json!(Switches::default());
        for (name, entry) in SWITCHES.into_iter().filter(|(name, _)| !wanted[*name].is_null()) {
            tally.found += 1;
            if is_equal(&wanted[name], &there[name]) {
                tally.same += 1;
            } else if is_equal(&there[name], &usual[name]) || self.replaces {
                // Nobody has said anything of it here.
                if !self.is_dry_run
                    && let Err(why) = self.here.set_switch(entry, &text(&wanted[name])).await
                {
                    tally.refused.push(format!("{name}: {why}"));
                    continue;
                }
                tally.copied += 1;
            } else {
                tally.different.push(name.to_owned());
            }
        }
        Ok(tally)
    }
}

/// Whether a refusal is of this configuration.
fn is_of(refused: &str, name: &Name) -> bool {
    refused.strip_prefix(&name.to_string()).is_some_and(|rest| rest.starts_with(": "))
}

/// Numbers are compared as such: one side may write `1.0` for `1`.
fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one.iter().all(|(key, it)| other.get(key).is_some_and(|that| is_equal(it, that)))
        }
        _ => match (one.as_f64(), other.as_f64()) {
            // As far as four bytes can tell them apart.
            (Some(one), Some(other)) => (one - other).abs() < 1e-6,
            _ => one == other,
        },
    }
}

fn shown(name: &Name, release: &Release) -> String {
    match release {
        Release::Beta(_) => format!("{name} (beta)"),
        Release::Tag(tag) => format!("{name} (tag {tag})"),
    }
}

/// The publish of one content of a configuration that is not here: first the oldest, at last what is live there.
fn step_of(name: &Name, source: &SourceConfig, number: usize) -> Option<Value> {
    let SourceConfig { content, about, versions, .. } = source;
    let before = match number.checked_sub(1) {
        None => Live::new(Value::Null),
        Some(last) => {
            Live::new(json!({"md5": Md5::of(versions.get(last)?.as_bytes()).to_string()}))
        }
    };
    Some(match versions.get(number) {
        Some(version) => {
            let content_type = about.content_type.clone();
            publish(name, version, &About { content_type, ..About::default() }, &before)
        }
        None => publish(name, content, about, &before),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_contents_come_first_and_each_upon_the_last() {
        let name = Name::new("public", "G", "a");
        let versions = ["1", "2"].map(str::to_owned).to_vec();
        let source = SourceConfig { content: "3".to_owned(), versions, ..SourceConfig::default() };
        let steps: Vec<_> = (0..).map_while(|number| step_of(&name, &source, number)).collect();
        let said = |key: &str| steps.iter().map(|it| text(&it["publish"][key])).collect::<Vec<_>>();
        assert_eq!(said("content"), ["1", "2", "3"]);
        assert_eq!(said("only"), ["new", "-", "-"]);
        let md5 = |text: &str| Md5::of(text.as_bytes()).to_string();
        assert_eq!(said("expectedMd5"), ["-".to_owned(), md5("1"), md5("2")]);
    }

    #[test]
    fn numbers_are_equal_however_they_are_written() {
        for (one, other, want) in [
            (json!(1), json!(1.0), true),
            (json!({"factor": 0.85}), json!({"factor": f64::from(0.85_f32)}), true),
            (json!({"max": 1}), json!({"max": 2}), false),
            (json!(true), json!(false), false),
            (json!(null), json!(1), false),
        ] {
            assert_eq!(is_equal(&one, &other), want, "{one} {other}");
        }
    }
}
