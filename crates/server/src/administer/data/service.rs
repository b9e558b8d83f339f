//! `quorate service`

use serde_json::{Value, json};

use super::name::Name;
use super::{Desk, PAGE, PUBLIC, Printout, more};
use crate::administer::show::{row, table, text};
use crate::text::pairs::encoded;

/// What to do with services, which are named as people write them.
#[derive(Debug, Clone)]
pub(crate) enum ServiceTask {
    List { query: String, most: usize },
    Show { name: String },
    Watch { name: String },
    Change { name: String, addresses: Vec<String>, change: InstanceChange },
}

/// What operators say of instances.
#[derive(Debug, Clone, Copy)]
pub(crate) enum InstanceChange {
    Enabled(bool),
    Weight(f64),
}

const PATH: &str = "/quorate/v1/services";

impl ServiceTask {
    pub(super) async fn perform(self, desk: &Desk) -> Result<Printout, String> {
        match self {
            Self::List { query, most } => {
                let path = format!("{PATH}?{}{query}", desk.bounds());
                let (rows, is_cut) = desk.rows(&path, "services", most).await?;
                let table = |rows: &[Value]| format!("{}{}", listed(rows), more(is_cut));
                Ok(desk.shown(&rows, table).into())
            }
            Self::Show { name } => Ok(instances(desk, &service(desk, &name)?).await?.into()),
            Self::Watch { name } => {
                let name = service(desk, &name)?;
                let mut shown = String::new();
                desk.watch(
                    |event| {
                        let is_it = |row: &Value| {
                            row["namespace"] == name.namespace
                                && row["group"] == name.group
                                && row["name"] == name.name
                        };
                        event["services"].as_array().into_iter().flatten().any(is_it)
                    },
                    "services",
                    async || {
                        // A service without instances is one that may still come.
                        let text = instances(desk, &name).await;
                        let text =
                            text.unwrap_or_else(|why| desk.told(&json!([]), format!("{why}\n")));
                        let is_new = shown != text;
                        shown.clone_from(&text);
                        Ok(if is_new { text + "\n" } else { String::new() })
                    },
                )
                .await
            }
            Self::Change { name, addresses, change } => {
                let name = service(desk, &name)?;
                let mut wanted = json!({"namespace": name.namespace, "group": name.group,
                    "service": name.name, "instances": found(desk, &name, &addresses).await?});
                match change {
                    InstanceChange::Enabled(is_enabled) => wanted["isEnabled"] = json!(is_enabled),
                    InstanceChange::Weight(weight) => wanted["weight"] = json!(weight),
                }
                let done = desk.post(&format!("{PATH}/instances"), &wanted).await?;
                let [count, revision] = ["instances", "revision"].map(|key| text(&done[key]));
                let shown = format!("changed {count} instances of {name} at revision {revision}\n");
                Ok(desk.told(&done, shown).into())
            }
        }
    }
}

fn listed(rows: &[Value]) -> String {
    let mut lines = vec![row(["NAME", "HEALTHY", "ENABLED", "INSTANCES"])];
    lines.extend(rows.iter().map(|it| {
        let [namespace, group, name, healthy, enabled, instances] =
            ["namespace", "group", "name", "healthy", "enabled", "instances"]
                .map(|key| text(&it[key]));
        row([format!("{namespace}/{group}/{name}"), healthy, enabled, instances])
    }));
    table(&lines)
}

async fn all(desk: &Desk, name: &Name) -> Result<Vec<Value>, String> {
    let path = format!("{PATH}/instances?{}&", name.query("service"));
    Ok(desk.rows(&path, "instances", usize::MAX).await?.0)
}

fn service(desk: &Desk, text: &str) -> Result<Name, String> {
    Name::read_service(text, desk.namespace.as_deref().unwrap_or(PUBLIC))
}

fn address(instance: &Value) -> String {
    let ip = text(&instance["ip"]);
    let port = text(&instance["port"]);
    if ip.contains(':') && !ip.starts_with('[') {
        format!("[{ip}]:{port}")
    } else {
        format!("{ip}:{port}")
    }
}

async fn instances(desk: &Desk, name: &Name) -> Result<String, String> {
    let rows = all(desk, name).await?;
    Ok(desk.shown(&rows, |rows| {
        let mut lines =
            vec![row(["ADDRESS", "CLUSTER", "HEALTHY", "ENABLED", "WEIGHT", "METADATA"])];
        lines.extend(rows.iter().map(|it| {
            let yes = |key: &str| if it[key] == true { "yes" } else { "no" }.to_owned();
            let metadata = it["metadata"].as_object().into_iter().flatten();
            let metadata: Vec<_> =
                metadata.map(|(key, value)| format!("{key}={}", text(value))).collect();
            let (cluster, weight) = (text(&it["cluster"]), text(&it["weight"]));
            row([
                address(it),
                cluster,
                yes("isHealthy"),
                yes("isEnabled"),
                weight,
                metadata.join(" "),
            ])
        }));
        table(&lines)
    }))
}

/// The instances at these addresses.
async fn found(desk: &Desk, name: &Name, addresses: &[String]) -> Result<Vec<Value>, String> {
    let mut found = Vec::new();
    for wanted in addresses {
        // Asked for one by one: what comes and goes meanwhile moves the rows of a list.
        // Lists have addresses of IPv6 without brackets.
        let begun = wanted.trim_start_matches('[').split(']').next().unwrap_or_default();
        let query = format!("{}&address={}&", name.query("service"), encoded(begun));
        let (rows, _) = desk.rows(&format!("{PATH}/instances?{query}"), "instances", PAGE).await?;
        let mut here = rows.iter().filter(|it| address(it) == *wanted).peekable();
        if here.peek().is_none() {
            return Err(format!(
                "{name} has no instance at {wanted}: write IP:PORT as show has it"
            ));
        }
        found.extend(
            here.map(|it| json!({"ip": it["ip"], "port": it["port"], "cluster": it["cluster"]})),
        );
    }
    Ok(found)
}
