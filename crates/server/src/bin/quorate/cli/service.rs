//! `quorate service`: lists services, and registers and changes their instances.

pub(super) mod args;
mod events;
mod instances;
mod settings;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::service::{InstanceRow, InstancesUpdated, ServiceRow};
use quorate::codec::form::encoded;
use quorate::domain::discovery::search::ServiceStatus;
use quorate_core::naming::DEFAULT_CLUSTER;
use serde_json::{Value, json};

use self::instances::{address, all};
use self::settings::ServiceUpdateFlags;
use super::command_context::CommandContext;
use super::paging::RowList;
use super::{seen_namespaces, usage};
use crate::client::ApiResponse;
use crate::client::resource_name::{DEFAULT_NAMESPACE, ResourceName};
use crate::client::response::{Received, parse_response};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{pluralize, print_error, row, table, truncation_note};

/// A `service` subcommand. Names have the form `[[NAMESPACE/]GROUP/]SERVICE`.
#[derive(Debug, Clone)]
pub(crate) enum ServiceTask {
    List { query: String, group: Option<String>, limit: usize },
    Get { name: String },
    AllInstances { group: Option<String>, limit: usize },
    Events { name: String, since: Option<String>, limit: usize },
    Watch { name: String },
    Subscribers { name: String, limit: usize },
    Create { name: String },
    Update { name: String, flags: ServiceUpdateFlags },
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
/// The path of Nacos's instance route, which is served only below the context path.
const NACOS_INSTANCE: &str = "/v3/admin/ns/instance";

impl ServiceTask {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let text = match self {
            Self::List { query, group, limit } => {
                let path = format!("{PATH}?{}{query}", ctx.namespace_query());
                let RowList { rows, is_truncated } =
                    ctx.rows_in_group(&path, limit, group.as_deref()).await?;
                ctx.format_rows(&rows, |rows| {
                    format!("{}{}", format_table(rows), truncation_note(is_truncated))
                })
            }
            Self::Get { name } => instances::show(ctx, &service(ctx, &name)?).await?,
            Self::AllInstances { group, limit } => {
                instances::list(ctx, group.as_deref(), limit).await?
            }
            Self::Events { name, since, limit } => {
                events::show(ctx, &service(ctx, &name)?, since, limit).await?
            }
            Self::Watch { name } => return watch(ctx, &service(ctx, &name)?).await,
            Self::Subscribers { name, limit } => {
                usage::callers(ctx, &service(ctx, &name)?, limit).await?
            }
            Self::Create { name } => {
                let name = service(ctx, &name)?;
                let form = name.v3_query("serviceName");
                let result: Value =
                    parse_response(&ctx.server.post_form(NACOS_SERVICE, form).await?)?;
                seen_namespaces::note(&name.namespace);
                ctx.format_result(&result, format!("created service {name}\n"))
            }
            Self::Update { name, flags } => {
                settings::update(ctx, &service(ctx, &name)?, flags).await?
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

async fn watch(ctx: &CommandContext, name: &ResourceName) -> Result<CommandOutput> {
    let mut previous = String::new();
    ctx.watch(
        |event| event.services.iter().any(|it| ResourceName::from(it) == *name),
        "services",
        async || {
            // Print an error and keep watching, because a service that does not exist yet may be
            // registered later.
            let text = instances::show(ctx, name).await;
            let text =
                text.unwrap_or_else(|error| ctx.format_result(&json!([]), format!("{error:#}\n")));
            let is_new = previous != text;
            previous.clone_from(&text);
            Ok(if is_new { text + "\n" } else { String::new() })
        },
    )
    .await
}

async fn delete(ctx: &CommandContext, name: &ResourceName) -> Result<String> {
    let count = all(ctx, name, "").await?.len();
    if count > 0 {
        bail!(
            "cannot delete service {name}: it has {}. Run `quorate service deregister` first",
            pluralize(count, "instance")
        );
    }
    let path = format!("{NACOS_SERVICE}?{}", name.v3_query("serviceName"));
    Ok(ctx.format_result(
        &parse_response::<Value>(&ctx.server.delete(&path).await?)?,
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
) -> Result<String> {
    let Registration { address, cluster, weight, metadata, is_ephemeral } = instance;
    let (ip, port) = split_address(address)
        .with_context(|| format!("invalid address {address:?}: expected IP:PORT or [IPV6]:PORT"))?;
    let form = format!(
        "{}&ip={}&port={port}&clusterName={}&weight={weight}&ephemeral={is_ephemeral}&metadata={}",
        name.v3_query("serviceName"),
        encoded(ip),
        encoded(cluster.as_deref().unwrap_or(DEFAULT_CLUSTER)),
        encoded(&json!(metadata).to_string())
    );
    let response = ctx.server.post_form(&format!("{context_path}{NACOS_INSTANCE}"), form).await?;
    let result = instance_result(&response)
        .with_context(|| format!("cannot register {address} in service {name}"))?;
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
fn instance_result(response: &ApiResponse) -> Result<Value> {
    if response.status == 404 {
        bail!("route not found. Set --context-path to the server's context_path");
    }
    Ok(parse_response(response)?)
}

async fn deregister(
    ctx: &CommandContext,
    name: &ResourceName,
    addresses: &[String],
    context_path: &str,
) -> Result<String> {
    let instances = find(ctx, name, addresses).await?;
    for (done, instance) in instances.iter().enumerate() {
        let (ip, cluster) = (encoded(&instance.ip), encoded(&instance.cluster));
        let (port, ephemeral) = (instance.port, instance.is_ephemeral);
        let path = format!(
            "{context_path}{NACOS_INSTANCE}?{}&ip={ip}&port={port}&clusterName={cluster}&ephemeral={ephemeral}",
            name.v3_query("serviceName")
        );
        let response = ctx.server.delete(&path).await;
        response.and_then(|response| instance_result(&response)).with_context(|| {
            let (address, total) = (address(instance), instances.len());
            format!("cannot deregister {address} from service {name} ({done} of {total} done)")
        })?;
    }
    if instances.iter().any(|instance| instance.is_ephemeral) {
        print_error(
            "warning: a running client can keep its ephemeral instance or register it again. To \
             stop traffic to it, use `quorate service disable`",
        );
    }
    let count = instances.len();
    let message = format!("deregistered {} from service {name}\n", pluralize(count, "instance"));
    Ok(ctx.format_result(&json!({"instances": count}), message))
}

async fn update(
    ctx: &CommandContext,
    name: &ResourceName,
    addresses: &[String],
    change: InstanceChange,
) -> Result<String> {
    let targets = find(ctx, name, addresses).await?;
    let identity = |it: &InstanceRow| json!({"ip": it.ip, "port": it.port, "cluster": it.cluster});
    let (field, value, verb) = match change {
        InstanceChange::Enabled(true) => ("isEnabled", json!(true), "enabled"),
        InstanceChange::Enabled(false) => ("isEnabled", json!(false), "disabled"),
        InstanceChange::Weight(weight) => ("weight", json!(weight), "set the weight of"),
    };
    let request = json!({"namespace": name.namespace, "group": name.group, "service": name.name,
        "instances": targets.iter().map(identity).collect::<Value>(), field: value});
    let result: Received<InstancesUpdated> =
        ctx.server.post_json(&format!("{PATH}/instances"), &request).await?;
    seen_namespaces::note(&name.namespace);
    // Warn if no enabled instance is left. The change is already committed, so ignore a failed
    // lookup.
    if matches!(change, InstanceChange::Enabled(false))
        && let Ok(instances) = all(ctx, name, "").await
        && instances.iter().all(|instance| !instance.is_enabled)
    {
        print_error(&format!(
            "warning: service {name} has no enabled instances left, so clients cannot reach it. \
             To undo this, run `quorate service enable`"
        ));
    }
    let count = pluralize(result.instances, "instance");
    let revision = result.revision;
    Ok(ctx.format_result(&result, format!("{verb} {count} of {name} at revision {revision}\n")))
}

fn format_table(rows: &[Received<ServiceRow>]) -> String {
    let mut lines = vec![row(["NAME", "HEALTHY", "ENABLED", "INSTANCES", "STATUS"])];
    lines.extend(rows.iter().map(|it| {
        let [healthy, enabled, instances] =
            [it.healthy, it.enabled, it.instances].map(|count| count.to_string());
        let status = match it.status {
            Some(ServiceStatus::Down) => {
                it.outage.map_or("Down".to_owned(), events::describe_outage)
            }
            Some(ServiceStatus::Degraded) => "Degraded".to_owned(),
            Some(ServiceStatus::Ok) if it.unchecked == it.instances => "Not checked".to_owned(),
            Some(ServiceStatus::Ok) => "Healthy".to_owned(),
            Some(ServiceStatus::Empty) => "Empty".to_owned(),
            None => "-".to_owned(),
        };
        row([ResourceName::from(&it.name).to_string(), healthy, enabled, instances, status])
    }));
    table(&lines)
}

fn service(ctx: &CommandContext, text: &str) -> Result<ResourceName> {
    ResourceName::parse_service(text, ctx.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE))
}

/// Returns the instances at `addresses`, in all Nacos clusters (`clusterName`) of the service.
///
/// # Errors
/// The service has no instance at one of the addresses.
async fn find(
    ctx: &CommandContext,
    name: &ResourceName,
    addresses: &[String],
) -> Result<Vec<InstanceRow>> {
    let mut found = Vec::new();
    for target in addresses {
        // Query each address separately, because concurrent registrations shift the pages of the
        // full list. Strip the brackets from an IPv6 address, because the server lists it without
        // them.
        let prefix = target.trim_start_matches('[').split(']').next().unwrap_or_default();
        let mut instances = all(ctx, name, prefix).await?;
        instances.retain(|instance| address(instance) == *target);
        if instances.is_empty() {
            bail!(
                "service {name} has no instance at {target}: use an IP:PORT from `quorate service get`"
            );
        }
        found.extend(instances.into_iter().map(Received::into_inner));
    }
    Ok(found)
}
