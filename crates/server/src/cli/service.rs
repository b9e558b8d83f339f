//! `quorate service`: lists services, and registers and changes their instances.

pub(super) mod args;

use std::collections::BTreeMap;

use quorate_core::naming::DEFAULT_CLUSTER;
use serde_json::{Value, json};

use super::client::ApiResponse;
use super::command_context::CommandContext;
use super::outcome::{CommandOutput, parse_response};
use super::output::{pluralize, print_error, row, table, text, truncation_note};
use super::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use super::seen_namespaces;
use crate::codec::form::encoded;

/// A `service` subcommand. Names have the form `[[NAMESPACE/]GROUP/]SERVICE`.
#[derive(Debug, Clone)]
pub(crate) enum ServiceTask {
    List { query: String, group: Option<String>, limit: usize },
    Get { name: String },
    Watch { name: String },
    Create { name: String },
    Delete { name: String },
    Register { name: String, instance: Registration, context_path: String },
    Deregister { name: String, addresses: Vec<String>, context_path: String },
    Change { name: String, addresses: Vec<String>, change: InstanceChange },
}

/// An override of the values that an instance registered.
#[derive(Debug, Clone, Copy)]
pub(crate) enum InstanceChange {
    Enabled(bool),
    Weight(f64),
}

/// An instance to register.
#[derive(Debug, Clone)]
pub(crate) struct Registration {
    /// `IP:PORT`, with an IPv6 address in brackets.
    pub(crate) address: String,
    pub(crate) cluster: Option<String>,
    pub(crate) weight: f64,
    pub(crate) metadata: BTreeMap<String, String>,
    pub(crate) is_ephemeral: bool,
}

const PATH: &str = "/quorate/v1/services";
const NACOS_SERVICE: &str = "/v3/console/ns/service";
/// Exists only below the context path.
const NACOS_INSTANCE: &str = "/v3/admin/ns/instance";

impl ServiceTask {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput, String> {
        let text = match self {
            Self::List { query, group, limit } => {
                let path = format!("{PATH}?{}{query}", ctx.namespace_query());
                let (rows, is_truncated) =
                    ctx.rows_in_group(&path, "services", limit, group.as_deref()).await?;
                ctx.format_rows(&rows, |rows| {
                    format!("{}{}", listed(rows), truncation_note(is_truncated))
                })
            }
            Self::Get { name } => instances(ctx, &service(ctx, &name)?).await?,
            Self::Watch { name } => return watch(ctx, &service(ctx, &name)?).await,
            Self::Create { name } => {
                let name = service(ctx, &name)?;
                let form = name.v3_query("serviceName");
                let result = parse_response(&ctx.server.post_form(NACOS_SERVICE, form).await?)?;
                seen_namespaces::note(&name.namespace);
                ctx.format_result(&result, format!("created service {name}\n"))
            }
            Self::Delete { name } => delete(ctx, &service(ctx, &name)?).await?,
            Self::Register { name, instance, context_path } => {
                register(ctx, &service(ctx, &name)?, &instance, &context_path).await?
            }
            Self::Deregister { name, addresses, context_path } => {
                deregister(ctx, &service(ctx, &name)?, &addresses, &context_path).await?
            }
            Self::Change { name, addresses, change } => {
                update(ctx, &service(ctx, &name)?, &addresses, change).await?
            }
        };
        Ok(text.into())
    }
}

async fn watch(ctx: &CommandContext, name: &ResourceName) -> Result<CommandOutput, String> {
    let mut shown = String::new();
    ctx.watch(
        |event| {
            let is_watched = |row: &Value| {
                row["namespace"] == name.namespace
                    && row["group"] == name.group
                    && row["name"] == name.name
            };
            event["services"].as_array().into_iter().flatten().any(is_watched)
        },
        "services",
        async || {
            // A service that does not exist yet may be registered later.
            let text = instances(ctx, name).await;
            let text =
                text.unwrap_or_else(|error| ctx.format_result(&json!([]), format!("{error}\n")));
            let is_new = shown != text;
            shown.clone_from(&text);
            Ok(if is_new { text + "\n" } else { String::new() })
        },
    )
    .await
}

async fn delete(ctx: &CommandContext, name: &ResourceName) -> Result<String, String> {
    let count = all(ctx, name, "").await?.len();
    if count > 0 {
        return Err(format!(
            "cannot delete service {name}: it has {}. Run `quorate service deregister` first",
            pluralize(count, "instance")
        ));
    }
    let path = format!("{NACOS_SERVICE}?{}", name.v3_query("serviceName"));
    Ok(ctx.format_result(
        &parse_response(&ctx.server.delete(&path).await?)?,
        format!("deleted service {name}\n"),
    ))
}

/// Splits `HOST:PORT` or `[IPV6]:PORT`.
fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = ipv6.or_else(|| (!host.contains([':', '/'])).then_some(host))?;
    Some((host, port.parse().ok()?)).filter(|_| !host.is_empty())
}

async fn register(
    ctx: &CommandContext,
    name: &ResourceName,
    instance: &Registration,
    context_path: &str,
) -> Result<String, String> {
    let Registration { address, cluster, weight, metadata, is_ephemeral } = instance;
    let (ip, port) = split_address(address)
        .ok_or_else(|| format!("invalid address {address:?}: expected IP:PORT or [IPV6]:PORT"))?;
    let form = format!(
        "{}&ip={}&port={port}&clusterName={}&weight={weight}&ephemeral={is_ephemeral}&metadata={}",
        name.v3_query("serviceName"),
        encoded(ip),
        encoded(cluster.as_deref().unwrap_or(DEFAULT_CLUSTER)),
        encoded(&json!(metadata).to_string())
    );
    let response = ctx.server.post_form(&format!("{context_path}{NACOS_INSTANCE}"), form).await?;
    let result = instance_result(&response)
        .map_err(|error| format!("cannot register {address} in service {name}: {error}"))?;
    seen_namespaces::note(&name.namespace);
    let kind = if *is_ephemeral {
        print_error(
            "warning: the CLI sends no heartbeats. Unless another program does, the instance \
             becomes unhealthy and expires (by default after 15 and 30 seconds)",
        );
        "ephemeral"
    } else {
        "persistent"
    };
    Ok(ctx.format_result(
        &result,
        format!("registered {kind} instance {address} in service {name}\n"),
    ))
}

/// Returns the body of a response from [`NACOS_INSTANCE`].
fn instance_result(response: &ApiResponse) -> Result<Value, String> {
    if response.status == 404 {
        return Err("route not found. Set --context-path to the server's context_path".to_owned());
    }
    parse_response(response)
}

async fn deregister(
    ctx: &CommandContext,
    name: &ResourceName,
    addresses: &[String],
    context_path: &str,
) -> Result<String, String> {
    let instances = find(ctx, name, addresses).await?;
    for (done, instance) in instances.iter().enumerate() {
        let [ip, port, cluster, ephemeral] =
            ["ip", "port", "cluster", "isEphemeral"].map(|key| encoded(&text(&instance[key])));
        let path = format!(
            "{context_path}{NACOS_INSTANCE}?{}&ip={ip}&port={port}&clusterName={cluster}&ephemeral={ephemeral}",
            name.v3_query("serviceName")
        );
        let response = ctx.server.delete(&path).await;
        response.and_then(|response| instance_result(&response)).map_err(|error| {
            let (address, total) = (address(instance), instances.len());
            format!(
                "cannot deregister {address} from service {name} ({done} of {total} done): {error}"
            )
        })?;
    }
    if instances.iter().any(|instance| instance["isEphemeral"] == true) {
        print_error(
            "warning: a running client can keep its ephemeral instance or register it again. To \
             stop traffic to it, use `quorate service disable`",
        );
    }
    let count = instances.len();
    let sentence = format!("deregistered {} from service {name}\n", pluralize(count, "instance"));
    Ok(ctx.format_result(&json!({"instances": count}), sentence))
}

async fn update(
    ctx: &CommandContext,
    name: &ResourceName,
    addresses: &[String],
    change: InstanceChange,
) -> Result<String, String> {
    let targets = find(ctx, name, addresses).await?;
    let identity =
        |it: &Value| json!({"ip": it["ip"], "port": it["port"], "cluster": it["cluster"]});
    let mut request = json!({"namespace": name.namespace, "group": name.group,
        "service": name.name, "instances": targets.iter().map(identity).collect::<Value>()});
    let (field, value, verb) = match change {
        InstanceChange::Enabled(true) => ("isEnabled", json!(true), "enabled"),
        InstanceChange::Enabled(false) => ("isEnabled", json!(false), "disabled"),
        InstanceChange::Weight(weight) => ("weight", json!(weight), "set the weight of"),
    };
    request[field] = value;
    let result = ctx.post(&format!("{PATH}/instances"), &request).await?;
    seen_namespaces::note(&name.namespace);
    // The change is committed, so a failed check must not fail the command.
    if matches!(change, InstanceChange::Enabled(false))
        && let Ok(instances) = all(ctx, name, "").await
        && instances.iter().all(|instance| instance["isEnabled"] == false)
    {
        print_error(&format!(
            "warning: service {name} has no enabled instances left, so clients cannot reach it. \
             To undo this, run `quorate service enable`"
        ));
    }
    let count = pluralize(result["instances"].as_u64().unwrap_or_default(), "instance");
    let revision = text(&result["revision"]);
    Ok(ctx.format_result(&result, format!("{verb} {count} of {name} at revision {revision}\n")))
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

/// Returns the instances of a service whose address starts with `prefix`.
async fn all(
    ctx: &CommandContext,
    name: &ResourceName,
    prefix: &str,
) -> Result<Vec<Value>, String> {
    let path = format!("{PATH}/instances?{}&address={}&", name.query("service"), encoded(prefix));
    let error = match ctx.rows(&path, "instances", usize::MAX).await {
        Ok((rows, _)) => return Ok(rows),
        Err(error) => error,
    };
    // `rows` returns only a message, so the status takes a second request.
    if ctx.server.get(&format!("{path}limit=1")).await.is_ok_and(|it| it.status == 404) {
        seen_namespaces::note(&name.namespace);
        return Err(name.not_found("service"));
    }
    Err(error)
}

fn service(ctx: &CommandContext, text: &str) -> Result<ResourceName, String> {
    ResourceName::parse_service(text, ctx.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE))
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

async fn instances(ctx: &CommandContext, name: &ResourceName) -> Result<String, String> {
    let rows = all(ctx, name, "").await?;
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines =
            vec![row(["ADDRESS", "CLUSTER", "HEALTHY", "ENABLED", "WEIGHT", "METADATA"])];
        lines.extend(rows.iter().map(|it| {
            let yes_or_no = |key: &str| if it[key] == true { "yes" } else { "no" }.to_owned();
            let metadata = it["metadata"].as_object().into_iter().flatten();
            let metadata: Vec<_> =
                metadata.map(|(key, value)| format!("{key}={}", text(value))).collect();
            let (cluster, weight) = (text(&it["cluster"]), text(&it["weight"]));
            row([
                address(it),
                cluster,
                yes_or_no("isHealthy"),
                yes_or_no("isEnabled"),
                weight,
                metadata.join(" "),
            ])
        }));
        table(&lines)
    }))
}

/// Returns the instances at `addresses`, in every cluster.
///
/// # Errors
/// The service has no instance at one of the addresses.
async fn find(
    ctx: &CommandContext,
    name: &ResourceName,
    addresses: &[String],
) -> Result<Vec<Value>, String> {
    let mut found = Vec::new();
    for wanted in addresses {
        // Query each address separately, because concurrent registrations shift the pages of a list.
        // The server lists IPv6 addresses without brackets.
        let prefix = wanted.trim_start_matches('[').split(']').next().unwrap_or_default();
        let mut instances = all(ctx, name, prefix).await?;
        instances.retain(|instance| address(instance) == *wanted);
        if instances.is_empty() {
            return Err(format!(
                "service {name} has no instance at {wanted}: use an IP:PORT from `quorate service get`"
            ));
        }
        found.extend(instances);
    }
    Ok(found)
}
