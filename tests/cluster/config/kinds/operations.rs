//! Runs one general operation on the sample of each kind.

use serde_json::{Value, json};

use super::fixture::{DataKind, FIRST, KindsNode, MARKER, SECOND, SECRET};
use crate::harness::{Options, wait_until_eq};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GeneralOperation {
    List,
    Search,
    Export,
    /// An import of an earlier export over the changed data.
    Import,
    Clone,
    Prune,
    Rollback,
    Restore,
    /// A point-in-time restore from a backup.
    RestoreFrom,
    Backup,
    Migrate,
    DeleteNamespace,
    Policy,
    Masking,
}

pub(super) struct CellResult {
    pub(super) has_effect: bool,
    /// The warnings and errors.
    pub(super) report: String,
}

impl GeneralOperation {
    /// Returns the words that one line of a report must have to name a sample.
    pub(super) fn report_words(self, kind: DataKind) -> Vec<&'static str> {
        let (_, name) = kind.name().split_once('/').unwrap();
        match (self, kind) {
            (_, DataKind::Gray) => vec![name, "gray release"],
            (_, DataKind::Rollout) => vec!["rollout"],
            (Self::DeleteNamespace, DataKind::MigrationState) => vec!["cannot be deleted"],
            (Self::DeleteNamespace, DataKind::Mcp | DataKind::OldMcp) => {
                vec!["MCP server documents"]
            }
            (Self::DeleteNamespace, DataKind::Agent) => vec!["2 agent documents"],
            (Self::DeleteNamespace, DataKind::Rules) => vec!["1 QUORATE"],
            (Self::DeleteNamespace, _) => vec!["1 configuration"],
            _ => vec![name],
        }
    }

    pub(super) async fn run(self, node: &KindsNode) -> Vec<CellResult> {
        let (mut results, mut other) = (Vec::new(), None);
        let backup = node.path("backup");
        if matches!(self, Self::Backup | Self::RestoreFrom) {
            node.ok(&format!("backup --out {backup}")).await;
        }
        if matches!(self, Self::Backup | Self::Migrate) {
            let backup = (self == Self::Backup).then_some(backup.as_str());
            other = Some(node.second(&Options::default().long_write_deadline(), backup).await);
        }
        for kind in DataKind::ALL {
            let (has_effect, report) =
                self.run_on(node, other.as_ref().unwrap_or(node), kind).await;
            results.push(CellResult { has_effect, report });
        }
        results
    }

    async fn run_on(self, node: &KindsNode, target: &KindsNode, kind: DataKind) -> (bool, String) {
        let (name, namespace) = (kind.name(), kind.namespace());
        let tree = node.path(namespace);
        let run = async |line: &str| node.run(&format!("{line} -n {namespace}")).await;
        let has = async |value: Option<u16>| target.observe(kind, namespace).await == value;
        let undo = async |line: &str| {
            node.write(kind, SECOND).await;
            let history = node.get(&format!("/quorate/v1/history?namespace={namespace}")).await;
            let output =
                run(&line.replace("LAST", &history["records"][0]["revision"].to_string())).await;
            (has(Some(FIRST)).await, output.stderr)
        };
        match self {
            Self::List => (is_listed(node, kind).await, String::new()),
            Self::Search => {
                let output = run(&format!("config search {MARKER}")).await;
                (output.stdout.contains(name), output.stderr)
            }
            Self::Export => {
                let report = run(&format!("config export {tree}")).await.stderr;
                let file = std::fs::read_to_string(format!("{tree}/{name}")).unwrap_or_default();
                (file.contains(&FIRST.to_string()), report)
            }
            Self::Import => {
                run(&format!("config export {tree}")).await.expect_success();
                // A tree can have any config, also one that the export leaves out.
                let content = run(&format!("config get {name}")).await.expect_success();
                node.file(&format!("{namespace}/{name}"), &content);
                undo(&format!("config import {tree} --overwrite")).await
            }
            Self::Clone => {
                let copy = format!("{namespace}-copy");
                let report = clone(node, &format!("namespace={namespace}"), &copy).await;
                (node.observe(kind, &copy).await == Some(FIRST), report)
            }
            Self::Prune => {
                node.file(&format!("{namespace}/{namespace}/G/other.txt"), "other");
                let report = run(&format!("apply -f {tree} --prune --force")).await.stderr;
                assert_eq!(
                    report.contains("\"tag_blue\" ends"),
                    kind == DataKind::Gray,
                    "{report}"
                );
                (has(None).await, report)
            }
            Self::Rollback => undo("config revert --revision LAST").await,
            Self::Restore => undo(&format!("config restore --to {}", node.revision().await)).await,
            Self::RestoreFrom => {
                undo(&format!("config restore --from {}", node.path("backup"))).await
            }
            Self::Backup => (has(Some(FIRST)).await, String::new()),
            Self::Migrate => {
                let from = node.client().address();
                let line = format!("migrate copy --from http://{from} --namespaces {namespace}");
                let report = target.ok(&line).await;
                (has(Some(FIRST)).await, report)
            }
            Self::DeleteNamespace => {
                let line = format!("namespace delete {namespace}");
                node.run(&line).await.expect_failure();
                let report = node.run(&format!("{line} --force")).await.stderr;
                (has(None).await, report)
            }
            Self::Policy => {
                node.ok(&format!("namespace freeze {namespace} --for 1h --reason sale")).await;
                let error = node.try_write(kind, SECOND).await.unwrap_or_default();
                if kind == DataKind::Rollout {
                    // A freeze accepts a rollout, but keeps it from starting.
                    let is_held = async || {
                        node.get("/quorate/v1/rollouts/2").await["waiting"]["code"] == "freeze"
                    };
                    wait_until_eq(true, is_held).await;
                    return (!has(Some(SECOND)).await, error);
                }
                (error.contains("sale") && !has(Some(SECOND)).await, error)
            }
            Self::Masking => {
                let view = masked_view(node, kind).await;
                (view.contains(MARKER) && !view.contains(SECRET), view)
            }
        }
    }
}

/// Returns whether the list and the history have a sample under its kind, and under no other.
async fn is_listed(node: &KindsNode, kind: DataKind) -> bool {
    let [namespace, _, data_id] = kind.parts();
    let mut is_correct = true;
    for filter in DataKind::ALL.map(DataKind::api_name) {
        for (route, field) in [("configs", "configs"), ("history", "records")] {
            let page =
                node.get(&format!("/quorate/v1/{route}?namespace={namespace}&kind={filter}")).await;
            let row = page[field].as_array().unwrap().iter().find(|row| row["dataId"] == data_id);
            let expected = (filter == kind.api_name()).then(|| json!(filter));
            is_correct &= row.map(|row| row["kind"].clone()) == expected;
        }
    }
    let commands = [(DataKind::Gray, "config gray"), (DataKind::Rollout, "rollout")];
    let command =
        commands.iter().find(|(it, _)| *it == kind).map_or("config", |(_, command)| command);
    is_correct && node.ok(&format!("{command} list -n {namespace} --json")).await.contains(data_id)
}

/// Clones the configs that a list query selects into a new namespace, and returns the omissions.
pub(super) async fn clone(node: &KindsNode, query: &str, target: &str) -> String {
    node.create_namespace(target).await;
    let rows = node.get(&format!("/quorate/v1/configs?{query}")).await;
    let rows = rows["configs"].as_array().unwrap().iter();
    let items: Value = rows.map(|row| json!({"cfgId": row["number"]})).collect();
    let result =
        node.post(&format!("/nacos/v1/cs/configs?clone=true&tenant={target}"), &items).await;
    assert_eq!(result["code"], 200, "{result}");
    format!("{:#}", result["data"]["omissions"])
}

async fn masked_view(node: &KindsNode, kind: DataKind) -> String {
    let [namespace, group, data_id] = kind.parts();
    node.publish(&format!("{namespace}/QUORATE/secrets.json"), r#"{"keys": ["*password*"]}"#).await;
    if let Some(id) = node.active_rollout(namespace).await {
        return node.ok(&format!("rollout show {id}")).await;
    }
    let version = if kind == DataKind::Gray { "gray:tag_blue" } else { "current" };
    let query = format!("namespace={namespace}&group={group}&dataId={data_id}&version={version}");
    node.get(&format!("/quorate/v1/configs/view?{query}")).await.to_string()
}
