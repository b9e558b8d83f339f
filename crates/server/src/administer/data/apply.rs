//! `quorate apply` and `quorate config import`: what a folder has is what shall be there.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::about::About;
use super::config::{is_same, publish};
use super::difference::difference;
use super::exports::{self, DefaultNames};
use super::folder::{Folder, can_be_file};
use super::name::Name;
use super::{Desk, PUBLIC, Printout, check_content, saved};
use crate::access::rules::RULES_GROUP;
use crate::administer::show::{complain, text};
use crate::text::pairs::encoded;

/// Most changes that are made at once.
const MOST: usize = 1000;

/// Contents of one part, in bytes, where there may be several: far below what one request may have.
const PART_BYTES: usize = 16 << 20;

/// Changes that are made together.
pub(in crate::administer) fn parts(changes: &[Value], is_whole: bool) -> Vec<&[Value]> {
    let mut parts = Vec::new();
    let (mut begun, mut bytes) = (0, 0);
    for (at, change) in changes.iter().enumerate() {
        let size = change["publish"]["content"].as_str().map_or(0, str::len);
        if !is_whole && at > begun && (at - begun == MOST || bytes + size > PART_BYTES) {
            parts.extend(changes.get(begun..at));
            (begun, bytes) = (at, 0);
        }
        bytes += size;
    }
    parts.extend(changes.get(begun..).filter(|rest| !rest.is_empty()));
    parts
}

/// A folder, or what another store has written, and what may be done for it.
#[derive(Debug, Clone)]
pub(crate) struct ApplyTask {
    pub(crate) folder: PathBuf,
    pub(crate) encoding: Option<String>,
    /// How the keys of other stores are called here; `None`: only folders are taken.
    pub(crate) naming: Option<DefaultNames>,
    /// What is there and differs is changed.
    pub(crate) replaces: bool,
    /// What is there and no file is removed, in the namespaces that the folder has.
    pub(crate) prunes: bool,
    /// All or nothing; else as many at a time as can be.
    pub(crate) is_whole: bool,
    pub(crate) is_dry_run: bool,
}

/// What is to be done.
#[derive(Default)]
struct Plan {
    changes: Vec<Value>,
    /// For people.
    text: String,
    /// For scripts: names by what is done with them.
    names: BTreeMap<&'static str, Vec<String>>,
    /// A node did not say who listens there. Each question would wait for it.
    has_silent: bool,
    /// What would be refused, and why.
    refused: Vec<String>,
}

impl Plan {
    fn add(&mut self, (sign, verb): (char, &'static str), name: &Name, more: &str) {
        self.text.push_str(&format!("{sign} {name}{more}\n"));
        self.names.entry(verb).or_default().push(name.to_string());
    }

    /// The same with what differs, and for how many clients.
    async fn show(
        &mut self,
        desk: &Desk,
        change: (char, &'static str),
        name: &Name,
        (before, after): (&str, &str),
    ) -> Result<(), String> {
        let mut clients = 0;
        if !self.has_silent {
            let answer = desk.listeners(name).await?;
            clients = answer["total"].as_u64().unwrap_or_default();
            self.has_silent = answer["silentNodes"].as_u64().is_some_and(|count| count > 0);
        }
        let listen = match clients {
            0 => String::new(),
            1 => ", to which 1 client listens".to_owned(),
            _ => format!(", to which {clients} clients listen"),
        };
        self.add(change, name, &listen);
        self.text.push_str(&difference(("there", before), ("in the folder", after)));
        Ok(())
    }
}

impl ApplyTask {
    pub(super) async fn perform(self, desk: &Desk) -> Result<Printout, String> {
        let plan = self.plan(desk).await?;
        let count = plan.changes.len();
        if self.is_whole && count > MOST {
            return Err(format!(
                "{count} changes, and at most {MOST} can be made at once: take one namespace after the other"
            ));
        }
        let mut revisions = Vec::new();
        if !self.is_dry_run {
            for changes in parts(&plan.changes, self.is_whole) {
                let done = desk.change(changes, false).await;
                let before = || match revisions.len() {
                    0 => String::new(),
                    _ => format!("; made before that: revisions {}", json!(revisions)),
                };
                let mut done = done.map_err(|why| format!("{why}{}", before()))?;
                revisions.push(done["revision"].take());
            }
        }
        let healthy = plan.refused.is_empty();
        if desk.is_json {
            let mut all = json!(plan.names);
            all["revisions"] = json!(revisions);
            if !healthy {
                all["refused"] = json!(plan.refused);
            }
            return Ok(Printout { healthy, text: format!("{all:#}\n") });
        }
        let end = match &revisions[..] {
            _ if count == 0 && plan.names.contains_key("kept") => "nothing else is new".to_owned(),
            _ if count == 0 => "all is as the folder has it".to_owned(),
            [] if !healthy => format!("would be refused:\n  {}", plan.refused.join("\n  ")),
            [] => format!("{count} changes would be made"),
            [revision] => format!(
                "{count} changes at revision {revision}; undo them with quorate config rollback --revision {revision}"
            ),
            _ => format!("{count} changes"),
        };
        let silent = if plan.has_silent {
            "a node does not answer: not all clients that listen are counted\n"
        } else {
            ""
        };
        Ok(Printout { healthy, text: format!("{}{silent}{end}\n", plan.text) })
    }

    /// What is to be there, of one namespace where one is chosen.
    fn read(&self, chosen: Option<&str>) -> Result<Folder, String> {
        let encoding = self.encoding.as_deref();
        if let Some(naming) = self.naming.as_ref().filter(|_| self.folder.is_file()) {
            return exports::read(&self.folder, chosen.unwrap_or(PUBLIC), naming, encoding);
        }
        let mut folder = Folder::read(&self.folder, encoding)?;
        let Some(chosen) = chosen else { return Ok(folder) };
        let all: Vec<_> = folder.namespaces.iter().cloned().collect();
        folder.namespaces.retain(|namespace| namespace == chosen);
        folder.files.retain(|name, _| name.namespace == chosen);
        if folder.namespaces.is_empty() {
            let (shown, all) = (self.folder.display(), all.join(", "));
            return Err(format!(
                "{shown} has nothing for the namespace {chosen}, which was chosen: its folders are {all}"
            ));
        }
        Ok(folder)
    }

    async fn plan(&self, desk: &Desk) -> Result<Plan, String> {
        // What a server has written is right to the byte; what an editor has saved may have other line ends.
        let is_exact = self.naming.is_some() && self.folder.is_file();
        let ended = |content: &str, live: Option<&str>| {
            if is_exact { content.to_owned() } else { saved::with_line_ends(content, live) }
        };
        let mut folder = self.read(desk.namespace.as_deref())?;
        let mut plan = Plan::default();
        if is_exact {
            // Keys of other stores may have no value.
            folder.files.retain(|name, (content, _)| {
                let checked = check_content(name, content);
                if checked.is_err() {
                    plan.add(('!', "empty"), name, " has no value, and is left out");
                }
                checked.is_ok()
            });
        }
        let wrong = folder.files.iter().filter_map(|(name, (content, _))| {
            name.check().and_then(|()| check_content(name, content)).err()
        });
        let wrong: Vec<_> = wrong.collect();
        if !wrong.is_empty() {
            return Err(wrong.join("\n"));
        }
        let mut there = BTreeMap::new();
        for namespace in &folder.namespaces {
            let path = format!("/quorate/v1/configs?namespace={}&", encoded(namespace));
            for row in desk.rows(&path, "configs", usize::MAX).await?.0 {
                let [group, data_id] = ["group", "dataId"].map(|key| text(&row[key]));
                there.insert(Name::new(namespace, &group, &data_id), row);
            }
        }
        for (name, (content, about)) in &folder.files {
            let plain = ended(content, None);
            if there.remove(name).is_some_and(|row| has(&row, &plain, about)) {
                continue;
            }
            let live = desk.live(name).await?;
            let content = ended(content, live.content());
            if is_same(&content, about, &live) {
                continue;
            }
            match live.content() {
                Some(_) if !self.replaces => {
                    plan.add(('!', "kept"), name, " is there and differs: --overwrite changes it");
                    continue;
                }
                // There may be thousands, and nobody asked for all of them to be as they are there.
                None if self.naming.is_some() => plan.add(('+', "created"), name, ""),
                None => plan.show(desk, ('+', "created"), name, ("", &content)).await?,
                Some(before) => {
                    plan.show(desk, ('~', "changed"), name, (before, &content)).await?;
                }
            }
            let change = publish(name, &content, about, &live);
            let content_type = text(&change["publish"]["type"]);
            if let Some(mistake) = desk.mistake(&content_type, &content).await? {
                complain(&format!("{name}: {mistake}"));
            }
            if self.is_dry_run
                && let Some(why) = desk.refusal(&change).await?
            {
                plan.refused.push(format!("{name}: {why}"));
            }
            plan.changes.push(change);
        }
        if self.prunes {
            // The rules of a namespace are no part of what applications have.
            let is_meant = |name: &Name| can_be_file(name) && name.group != RULES_GROUP;
            for (name, row) in there.into_iter().filter(|(name, _)| is_meant(name)) {
                let live = desk.live(&name).await?;
                let before = live.content().unwrap_or_default();
                plan.show(desk, ('-', "removed"), &name, (before, "")).await?;
                plan.changes
                    .push(json!({"remove": {"namespace": name.namespace, "group": name.group,
                    "dataId": name.name, "expectedMd5": row["md5"]}}));
            }
        }
        Ok(plan)
    }
}

/// Whether a row of a list tells that nothing is to be done. It has not all that can be said.
pub(in crate::administer) fn has(row: &Value, content: &str, about: &About) -> bool {
    row["md5"] == Md5::of(content.as_bytes()).to_string()
        && about.said().iter().all(|(said, key, _)| {
            said.as_deref().is_none_or(|said| row[*key].as_str() == Some(said))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_folders_are_imported_in_parts() {
        let of = |sizes: &[usize]| -> Vec<Value> {
            let change = |size: &usize| json!({"publish": {"content": "x".repeat(*size)}});
            sizes.iter().map(change).collect()
        };
        let lengths = |sizes: &[usize], is_whole| {
            parts(&of(sizes), is_whole).iter().map(|part| part.len()).collect::<Vec<_>>()
        };
        assert_eq!(lengths(&[1; 2500], false), [1000, 1000, 500]);
        assert_eq!(lengths(&[PART_BYTES, 1, PART_BYTES - 1, 1], false), [1, 2, 1]);
        assert_eq!(lengths(&[PART_BYTES, 1], true), [2]);
        assert!(lengths(&[], false).is_empty());
    }
}
