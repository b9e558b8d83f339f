//! Builds an inventory from the tables of a Nacos database. The database has no services.

use std::collections::BTreeSet;

use quorate::domain::config::registry_gaps::ServiceEndpoints;
use quorate_core::model::label_expression::LabelExpression;
use serde::Deserialize;

use super::access_tables::AccessTables;
use super::inventory::{Inventory, MigrationScope, SourceConfig};
use super::item::canonical_type;
use super::nacos_client::{ColumnValues, GrayRelease, GrayRule, Namespace};
use super::sql_dump::Tables;
use super::{is_reserved, reserved_note};
use crate::client::config_metadata::FileMetadata;
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};

impl Inventory {
    pub(super) fn from_tables(mut tables: Tables, selection: &MigrationScope) -> Self {
        let mut all = Self { is_dump: true, ..Self::default() };
        let mut rows = |table: &str| {
            let mut rows = tables.remove(table).unwrap_or_default();
            rows.retain(|row| selection.includes(&config_name(row).namespace));
            rows
        };
        for row in rows("tenant_info") {
            let [id, name, description] =
                ["tenant_id", "tenant_name", "tenant_desc"].map(|column| text(&row, column));
            all.namespaces.insert(id, Namespace { name, description });
        }
        for row in rows("config_info") {
            all.configs.insert(config_name(&row), source_config(row));
        }
        for row in rows("config_tags_relation") {
            if let Some(config) = all.configs.get_mut(&config_name(&row)) {
                let tags = config.metadata.tags.get_or_insert_default();
                if !tags.is_empty() {
                    tags.push(',');
                }
                tags.push_str(&text(&row, "tag_name"));
            }
        }
        // Nacos 2.5 moved gray releases to `config_info_gray`, which takes precedence over the older tables.
        for row in rows("config_info_gray") {
            match parse_rule(&text(&row, "gray_rule")) {
                Some(rule) => all.add_release(&row, rule),
                None => {
                    let name = config_name(&row);
                    let label = format!("{name} (gray release {})", text(&row, "gray_name"));
                    all.notes.push(format!(
                        "{label}: Quorate supports only beta, tag and valid tagv2 rules, not {}",
                        text(&row, "gray_rule"),
                    ));
                    if !is_reserved(&name) {
                        all.unsupported_releases.push(label);
                    }
                }
            }
        }
        for row in rows("config_info_beta") {
            all.add_release(&row, GrayRule::Beta(text(&row, "beta_ips")));
        }
        for row in rows("config_info_tag") {
            all.add_release(&row, GrayRule::Tag(text(&row, "tag_id")));
        }
        let mut history = rows("his_config_info");
        history.sort_by_key(|row| text(row, "nid").parse::<u64>().unwrap_or_default());
        let mut deleted = BTreeSet::new();
        for row in history.iter().filter(|row| text(row, "publish_type") != "gray") {
            if let Some(config) = all.configs.get_mut(&config_name(row)) {
                config.versions.push(text(row, "content"));
            } else if selection.versions > 0 {
                deleted.insert(config_name(row));
            }
        }
        all.notes.extend(
            deleted.iter().map(|name| format!("{name}: history of a deleted configuration")),
        );
        for (name, config) in &mut all.configs {
            config.trim_versions(selection.versions);
            // Add the config's namespace, because the dump may lack Nacos's namespace table,
            // `tenant_info`.
            all.namespaces.entry(name.namespace.clone()).or_default();
        }
        all.namespaces.retain(|id, _| !id.is_empty() && id != DEFAULT_NAMESPACE);
        let names = all.configs.keys().chain(all.releases.iter().map(|(name, _)| name));
        all.notes.extend(names.filter_map(reserved_note));
        all.configs.retain(|name, _| !is_reserved(name));
        all.releases.retain(|(name, _)| !is_reserved(name));
        all.notes.extend(all.configs.iter().filter_map(|(name, config)| {
            let endpoints = ServiceEndpoints::of(name.parts(), config.content.as_bytes())?;
            Some(endpoints.omission(name.parts(), "a database dump does not contain").message)
        }));

        let [users, roles, permissions] =
            ["users", "roles", "permissions"].map(|table| tables.remove(table).unwrap_or_default());
        match (users.is_empty(), selection.namespaces.is_empty()) {
            (false, true) => all.access = Some(AccessTables { users, roles, permissions }),
            (false, false) => {
                all.notes.push("users and roles: skipped with --namespaces".to_owned())
            }
            (true, _) if roles.is_empty() && permissions.is_empty() => {}
            (true, _) => {
                all.notes.push("roles and permissions: the files contain no users".to_owned())
            }
        }
        all
    }

    /// Adds a gray release, unless the config already has a release for that rule type and tag or
    /// expression.
    fn add_release(&mut self, row: &ColumnValues, rule: GrayRule) {
        let name = config_name(row);
        let mut existing = self.releases.iter().filter(|(other, _)| *other == name);
        if existing.all(|(_, release)| release.rule.to_string() != rule.to_string()) {
            let is_by_labels = |rule: &GrayRule| matches!(rule, GrayRule::Labels(_));
            let mut others = self.releases.iter().filter(|(other, _)| *other == name);
            if is_by_labels(&rule) && others.any(|(_, release)| is_by_labels(&release.rule)) {
                self.notes.push(format!(
                    "{name} ({rule}): Nacos's priority is not copied; a client that matches several label \
                     releases receives the first in alphabetical order"
                ));
            }
            let content = text(row, "content");
            let data_key = Some(text(row, "encrypted_data_key"));
            self.releases.push((name, GrayRelease { rule, content, data_key }));
        }
    }
}

fn text(row: &ColumnValues, column: &str) -> String {
    row.get(column).cloned().unwrap_or_default()
}

fn config_name(row: &ColumnValues) -> ResourceName {
    let [namespace, group, data_id] =
        ["tenant_id", "group_id", "data_id"].map(|column| text(row, column));
    ResourceName::new(
        if namespace.is_empty() { DEFAULT_NAMESPACE } else { &namespace },
        &group,
        &data_id,
    )
}

fn source_config(mut row: ColumnValues) -> SourceConfig {
    let content = row.remove("content").unwrap_or_default();
    let mut field = |column: &str| row.remove(column).filter(|text| !text.is_empty());
    let metadata = FileMetadata {
        content_type: field("type").map(|stored| canonical_type(&stored).to_owned()),
        description: field("c_desc"),
        tags: None,
        app: field("app_name"),
        r#use: field("c_use"),
        effect: field("effect"),
        schema: field("c_schema"),
        encrypted_data_key: field("encrypted_data_key"),
    };
    SourceConfig { content, metadata, versions: Vec::new() }
}

/// Parses the `gray_rule` column of Nacos 2.5 and later.
fn parse_rule(text: &str) -> Option<GrayRule> {
    #[derive(Deserialize)]
    struct StoredRule {
        r#type: String,
        expr: String,
    }
    let StoredRule { r#type, expr } = serde_json::from_str(text).ok()?;
    match &*r#type {
        "beta" => Some(GrayRule::Beta(expr)),
        "tag" => Some(GrayRule::Tag(expr)),
        "tagv2" => LabelExpression::parse(&expr).ok().map(|labels| GrayRule::Labels(labels.into())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a table whose rows begin with the data ID and the namespace, in group `G`.
    fn table(name: &str, columns: &[&str], rows: &[&[&str]]) -> (String, Vec<ColumnValues>) {
        let columns = [&["data_id", "tenant_id"], columns].concat();
        let row = |values: &&[&str]| {
            let pairs = columns.iter().zip(*values).chain([(&"group_id", &"G")]);
            pairs.map(|(column, value)| ((*column).to_owned(), (*value).to_owned())).collect()
        };
        (name.to_owned(), rows.iter().map(row).collect())
    }

    #[test]
    fn tables_yield_configs_with_tags_releases_and_history() {
        let tables = Tables::from([
            table("tenant_info", &["tenant_name"], &[&["", "dev", "Development"]]),
            table("config_info", &["content"], &[&["a", "", "3"], &["b", "dev", "x"]]),
            table("config_tags_relation", &["tag_name"], &[&["a", "", "eu"], &["a", "", "db"]]),
            table(
                "config_info_gray",
                &["gray_rule", "content"],
                &[
                    &["a", "", r#"{"type":"tag","expr":"v1"}"#, "current"],
                    &["a", "", r#"{"type":"tagv2","expr":"x!=1"}"#, "unsupported"],
                ],
            ),
            table("config_info_tag", &["tag_id", "content"], &[&["a", "", "v1", "outdated"]]),
            table(
                "his_config_info",
                &["nid", "content"],
                &[&["a", "", "10", "2"], &["a", "", "9", "1"], &["a", "", "8", "0"]],
            ),
        ]);
        let all = Inventory::from_tables(
            tables.clone(),
            &MigrationScope { versions: 2, namespaces: vec![] },
        );
        let config = &all.configs[&ResourceName::new("public", "G", "a")];
        assert_eq!(config.content, "3");
        assert_eq!(config.versions, ["1", "2"]);
        assert_eq!(config.metadata.tags.as_deref(), Some("eu,db"));
        assert_eq!(all.releases.iter().map(|it| &it.1.content).collect::<Vec<_>>(), ["current"]);
        assert!(all.notes.len() == 1 && all.notes[0].contains("tagv2"), "{:?}", all.notes);
        assert_eq!(all.unsupported_releases, ["public/G/a (gray release )"]);
        assert_eq!((all.configs.len(), all.namespaces.len()), (2, 1));

        let selection = MigrationScope { namespaces: vec!["dev".to_owned()], versions: 0 };
        let all = Inventory::from_tables(tables, &selection);
        assert_eq!(
            all.configs.keys().map(ResourceName::to_string).collect::<Vec<_>>(),
            ["dev/G/b"]
        );
    }
}
