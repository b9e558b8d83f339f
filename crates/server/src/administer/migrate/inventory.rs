//! What the cluster has that somebody moves from: read by its API, or from its tables.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::progress::Progress;
use super::{AT_ONCE, is_reserved, reserved_note};
use crate::administer::data::{About, Name, PUBLIC};
use crate::administer::import::AccessTables;
use crate::administer::nacos::{ColumnValues, Nacos, NacosService, Release};

/// A configuration, and what belongs to it.
#[derive(Debug, Default)]
pub(super) struct SourceConfig {
    pub(super) content: String,
    pub(super) about: About,
    /// What it was before, the oldest first.
    pub(super) versions: Vec<String>,
    pub(super) releases: Vec<(Release, String)>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Inventory {
    /// What people call them and what they are for, by their ids; the public one is not among them.
    pub(super) namespaces: BTreeMap<String, [String; 2]>,
    pub(super) configs: BTreeMap<Name, SourceConfig>,
    pub(super) services: Vec<NacosService>,
    /// `Null`: they are not known.
    pub(super) switches: Value,
    pub(super) access: Option<AccessTables>,
    /// What could not be read, as sentences.
    pub(super) notes: Vec<String>,
}

/// What is taken of all that there is.
#[derive(Debug, Clone, Default)]
pub(crate) struct Choice {
    /// Only these namespaces; empty: all.
    pub(crate) namespaces: Vec<String>,
    /// Earlier contents of each configuration.
    pub(crate) versions: usize,
}

impl Choice {
    pub(super) fn has(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|it| it == namespace)
    }

    /// Those that were named and are in no list: what clients wrote to one that nobody has made is there all the
    /// same.
    pub(super) fn unlisted(&self, listed: impl Iterator<Item = String>) -> BTreeSet<String> {
        let listed: BTreeSet<String> = listed.collect();
        self.namespaces.iter().filter(|id| !listed.contains(*id)).cloned().collect()
    }
}

impl Inventory {
    /// Asks a server for all of it.
    pub(super) async fn of_server(nacos: &Nacos, choice: &Choice) -> Result<Self, String> {
        let mut all = Self::default();
        let namespaces = nacos.namespaces().await?.into_iter();
        let namespaces = namespaces.map(|[id, title, purpose]| (id, [title, purpose]));
        all.namespaces = namespaces.filter(|(id, _)| choice.has(id)).collect();
        let (mut configs, mut services) = (Vec::new(), Vec::new());
        let ids = all.ids().filter(|id| choice.has(id)).chain(choice.unlisted(all.ids()));
        for id in ids.collect::<Vec<_>>() {
            let before = (configs.len(), services.len());
            configs.extend(nacos.configs(&id).await?);
            services.extend(nacos.services(&id).await?);
            if id != PUBLIC && !all.namespaces.contains_key(&id) {
                if before == (configs.len(), services.len()) {
                    return Err(format!(
                        "there is no namespace {id}, and nothing in it: write its id"
                    ));
                }
                all.notes
                    .push(format!("namespace {id}: nobody has made it there, so it has no name"));
            }
        }
        let progress = Progress::new("read configurations", configs.len());
        all.notes.extend(configs.iter().filter_map(|(name, _)| reserved_note(name)));
        let names = configs.into_iter().map(|(name, _)| name).filter(|name| !is_reserved(name));
        let read = names.map(|name| async {
            let source = source(nacos, &name, choice.versions).await;
            progress.step();
            source.map(|source| (name, source))
        });
        let mut read = stream::iter(read).buffer_unordered(AT_ONCE);
        while let Some((name, source)) = read.try_next().await? {
            match source {
                ReadOutcome::Whole(source) => drop(all.configs.insert(name, *source)),
                ReadOutcome::Decrypted => all.notes.push(format!(
                    "{name}: a plugin there decrypts it for whoever reads: take it from the tables"
                )),
                ReadOutcome::Gone => {}
            }
        }
        drop(read);

        let progress = Progress::new("read services", services.len());
        let read = services.iter().map(|name| async {
            let service = nacos.service(name).await?;
            progress.step();
            Ok::<_, String>(service)
        });
        let read: Vec<_> = stream::iter(read).buffered(AT_ONCE).try_collect().await?;
        all.services = read.into_iter().flatten().collect();
        if choice.namespaces.is_empty() {
            match nacos.switches().await {
                Ok(switches) => all.switches = switches,
                Err(why) => all.notes.push(format!("switches: {why}")),
            }
            match AccessTables::of(nacos).await {
                Ok(tables) => all.access = Some(tables),
                Err(why) => all.notes.push(format!("users and roles: {why}")),
            }
        }
        Ok(all)
    }

    /// All namespaces, the public one too.
    pub(super) fn ids(&self) -> impl Iterator<Item = String> {
        std::iter::once(PUBLIC.to_owned()).chain(self.namespaces.keys().cloned())
    }

    /// Reads the tables of its database. Services are not in them.
    pub(super) fn of_tables(
        mut tables: BTreeMap<String, Vec<ColumnValues>>,
        choice: &Choice,
    ) -> Self {
        let mut all = Self::default();
        let mut rows = |name: &str| tables.remove(name).unwrap_or_default();
        for row in rows("tenant_info") {
            let [id, title, purpose] =
                ["tenant_id", "tenant_name", "tenant_desc"].map(|column| text(&row, column));
            all.namespaces.insert(id, [title, purpose]);
        }
        for mut row in rows("config_info") {
            let content = row.remove("content").unwrap_or_default();
            let mut said = |column: &str| row.remove(column).filter(|text| !text.is_empty());
            let about = About {
                content_type: said("type"),
                description: said("c_desc"),
                tags: None,
                app: said("app_name"),
                r#use: said("c_use"),
                effect: said("effect"),
                schema: said("c_schema"),
                encrypted_data_key: said("encrypted_data_key"),
            };
            all.configs
                .insert(name(&row), SourceConfig { content, about, ..SourceConfig::default() });
        }
        for row in rows("config_tags_relation") {
            if let Some(source) = all.configs.get_mut(&name(&row)) {
                let tags = source.about.tags.get_or_insert_default();
                if !tags.is_empty() {
                    tags.push(',');
                }
                tags.push_str(&text(&row, "tag_name"));
            }
        }
        let mut release = |row: &ColumnValues, release: Option<Release>| {
            let source = all.configs.get_mut(&name(row));
            if let (Some(source), Some(release)) = (source, release)
                && source.releases.iter().all(|(known, _)| *known != release)
            {
                source.releases.push((release, text(row, "content")));
            }
        };
        for row in rows("config_info_gray") {
            release(&row, of_rule(&text(&row, "gray_rule")));
        }
        for row in rows("config_info_beta") {
            release(&row, Some(Release::Beta(text(&row, "beta_ips"))));
        }
        for row in rows("config_info_tag") {
            release(&row, Some(Release::Tag(text(&row, "tag_id"))));
        }
        let mut history = rows("his_config_info");
        history.sort_by_key(|row| text(row, "nid").parse::<u64>().unwrap_or_default());
        for row in history.iter().filter(|row| text(row, "publish_type") != "gray") {
            if let Some(source) = all.configs.get_mut(&name(row)) {
                source.versions.push(text(row, "content"));
            }
        }
        for source in all.configs.values_mut() {
            source.tidy(choice.versions);
        }
        // Their table may not be among those that were given: then nobody knows their names.
        for Name { namespace, .. } in all.configs.keys().filter(|it| it.namespace != PUBLIC) {
            all.namespaces.entry(namespace.clone()).or_default();
        }
        all.namespaces.retain(|id, _| choice.has(id));
        all.configs.retain(|name, _| choice.has(&name.namespace));
        all.notes.extend(all.configs.keys().filter_map(reserved_note));
        all.configs.retain(|name, _| !is_reserved(name));
        let mut access = |name: &str| rows(name);
        let [users, roles, permissions] = ["users", "roles", "permissions"].map(&mut access);
        if choice.namespaces.is_empty() && !users.is_empty() {
            all.access = Some(AccessTables { users, roles, permissions });
        }
        all
    }
}

impl SourceConfig {
    /// Keeps so many earlier contents, none of them as the one after it.
    fn tidy(&mut self, most: usize) {
        self.versions.dedup();
        if self.versions.last() == Some(&self.content) {
            self.versions.pop();
        }
        self.versions.drain(..self.versions.len().saturating_sub(most));
    }
}

fn text(row: &ColumnValues, column: &str) -> String {
    row.get(column).cloned().unwrap_or_default()
}

/// The name of what a row of a table is about.
fn name(row: &ColumnValues) -> Name {
    let [namespace, group, data_id] =
        ["tenant_id", "group_id", "data_id"].map(|column| text(row, column));
    Name::new(if namespace.is_empty() { PUBLIC } else { &namespace }, &group, &data_id)
}

/// The rule of a release as 2.5 and later write it.
fn of_rule(text: &str) -> Option<Release> {
    let rule: Value = serde_json::from_str(text).ok()?;
    let said = |key: &str| rule.get(key).and_then(Value::as_str);
    let who = said("expr")?.to_owned();
    match said("type")? {
        "beta" => Some(Release::Beta(who)),
        "tag" => Some(Release::Tag(who)),
        _ => None,
    }
}

/// What came of reading one.
enum ReadOutcome {
    Whole(Box<SourceConfig>),
    Decrypted,
    /// It was removed meanwhile.
    Gone,
}

async fn source(nacos: &Nacos, name: &Name, versions: usize) -> Result<ReadOutcome, String> {
    let live = nacos.config(name).await?;
    let Some(content) = live.content() else { return Ok(ReadOutcome::Gone) };
    if live.is_decrypted() {
        return Ok(ReadOutcome::Decrypted);
    }
    let mut source = SourceConfig {
        content: content.to_owned(),
        about: About::of(&live, name),
        ..SourceConfig::default()
    };
    source.releases.extend(nacos.beta(name).await?);
    if versions > 0 {
        // A record more, since the newest may have what is live.
        source.versions = nacos.versions(name, versions + 1).await?;
        source.tidy(versions);
    }
    Ok(ReadOutcome::Whole(Box::new(source)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(names: &[&str], rows: &[&[&str]]) -> Vec<ColumnValues> {
        let row = |row: &&[&str]| {
            names
                .iter()
                .zip(*row)
                .map(|(name, it)| ((*name).to_owned(), (*it).to_owned()))
                .collect()
        };
        rows.iter().map(row).collect()
    }

    #[test]
    fn tables_become_configurations_with_all_that_belongs_to_them() {
        let key = ["data_id", "group_id", "tenant_id"];
        let with = |more: &[&'static str]| [&key[..], more].concat();
        let tables = [
            ("tenant_info", rows(&["tenant_id", "tenant_name"], &[&["dev", "Development"]])),
            (
                "config_info",
                rows(
                    &with(&["content", "type", "c_desc"]),
                    &[&["a", "G", "", "3", "yaml", "what"], &["b", "G", "dev", "x", "", ""]],
                ),
            ),
            (
                "config_tags_relation",
                rows(&with(&["tag_name"]), &[&["a", "G", "", "eu"], &["a", "G", "", "db"]]),
            ),
            (
                "config_info_gray",
                rows(
                    &with(&["gray_rule", "content"]),
                    &[&["a", "G", "", r#"{"type":"tag","expr":"v1"}"#, "of v1"]],
                ),
            ),
            (
                "config_info_tag",
                rows(&with(&["tag_id", "content"]), &[&["a", "G", "", "v1", "old"]]),
            ),
            (
                "his_config_info",
                rows(
                    &with(&["nid", "content", "op_type"]),
                    &[
                        &["a", "G", "", "10", "2", "U"],
                        &["a", "G", "", "9", "1", "I"],
                        &["a", "G", "", "8", "0", "D"],
                    ],
                ),
            ),
        ];
        let tables: BTreeMap<_, _> =
            tables.into_iter().map(|(name, rows)| (name.to_owned(), rows)).collect();
        let choice = Choice { versions: 2, ..Choice::default() };
        let all = Inventory::of_tables(tables.clone(), &choice);
        let source = &all.configs[&Name::new("public", "G", "a")];
        assert_eq!(
            (&*source.content, &source.versions[..]),
            ("3", &["1", "2"].map(str::to_owned)[..])
        );
        assert_eq!(source.about.tags.as_deref(), Some("eu,db"));
        assert_eq!(source.releases, [(Release::Tag("v1".to_owned()), "of v1".to_owned())]);
        assert_eq!((all.configs.len(), all.namespaces.len()), (2, 1));

        let choice = Choice { namespaces: vec!["dev".to_owned()], versions: 0 };
        let all = Inventory::of_tables(tables, &choice);
        assert_eq!(all.configs.keys().next().unwrap().to_string(), "dev/G/b");
        assert_eq!(all.configs.len(), 1);
    }
}
