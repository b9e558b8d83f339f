//! `quorate service`: lists services, and registers and changes their instances.

pub(super) mod args;
mod events;
mod instances;
mod settings;
pub(super) mod status;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::service::{InstanceRow, InstancesUpdated, ServiceRow};
use quorate::codec::form::encoded;
use quorate_core::naming::DEFAULT_CLUSTER;
use serde::Deserialize;
use serde_json::{Value, json};

use self::args::{RegisterArgs, ServiceCommand, ServiceListArgs};
use self::instances::all;
use self::status::{address, describe_status};
use super::applications::usage;
use super::args::data::parameter;
use super::context::api_command::ApiCommand;
use super::context::paging::{ListRow as _, RowList};
use super::context::{CommandContext, namespace_check, seen_namespaces};
use crate::client::ApiResponse;
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, parse_response};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{pluralize, print_error, row, table, truncation_note};

/// An override of the values that an instance registered.
#[derive(Debug, Clone, Copy)]
enum InstanceChange {
    Enabled(bool),
    Weight(f64),
}

const PATH: &str = "/quorate/v1/services";
const NACOS_SERVICE: &str = "/v3/console/ns/service";
/// The path of Nacos's instance route, which is served only below the context path.
const NACOS_INSTANCE: &str = "/v3/admin/ns/instance";
/// The route, also below the context path, that lists a service's instances with their clients.
const NACOS_PUBLISHERS: &str = "/v3/admin/ns/client/service/publisher/list";

impl ApiCommand for ServiceCommand {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let text = match self {
            Self::List(args) => list(ctx, args).await?,
            Self::Get(service) => instances::show(ctx, &service.resolve(ctx)?).await?,
            Self::Instances { name, service, limit } => match name.or(service) {
                Some(name) => instances::show(ctx, &ctx.service_name(&name)?).await?,
                None => instances::list(ctx, limit.rows).await?,
            },
            Self::Events { service, since, limit } => {
                events::show(ctx, &service.resolve(ctx)?, since, limit.rows).await?
            }
            Self::Watch(service) => return watch(ctx, &service.resolve(ctx)?).await,
            Self::Subscribers { service, limit } => {
                usage::callers(ctx, &service.resolve(ctx)?, limit.rows).await?
            }
            Self::Create(service) => create(ctx, &service.resolve(ctx)?).await?,
            Self::Update { service, flags } => {
                settings::update(ctx, &service.resolve(ctx)?, flags).await?
            }
            Self::Delete(service) => delete(ctx, &service.resolve(ctx)?).await?,
            Self::Register(args) => register(ctx, args).await?,
            Self::Deregister { service, instances, context_path } => {
                let name = service.resolve(ctx)?;
                deregister(ctx, &name, &instances.addresses, &context_path.resolve(ctx)).await?
            }
            Self::Enable { service, instances } => {
                let change = InstanceChange::Enabled(true);
                update(ctx, &service.resolve(ctx)?, &instances.addresses, change).await?
            }
            Self::Disable { service, instances } => {
                let change = InstanceChange::Enabled(false);
                update(ctx, &service.resolve(ctx)?, &instances.addresses, change).await?
            }
            Self::Weight { service, weight, instances } => {
                let change = InstanceChange::Weight(weight);
                update(ctx, &service.resolve(ctx)?, &instances.addresses, change).await?
            }
        };
        Ok(text.into())
    }
}

async fn list(ctx: &CommandContext, args: ServiceListArgs) -> Result<String> {
    // The route has no group filter, but its name filter also matches groups.
    let name = parameter("name", args.text.or_else(|| ctx.group().map(str::to_lowercase)));
    let address = parameter("address", args.address);
    let limit = args.limit.rows;
    // The server would examine every service again for each page.
    let sorts_here = args.unhealthy_first && limit > ServiceRow::PAGE_ROWS;
    let sort = if args.unhealthy_first && !sorts_here { "sort=health&" } else { "" };
    let status = if args.down { "status=down&" } else { "" };
    let path = format!("{PATH}?{}{name}{address}{sort}{status}", ctx.namespace_query());
    let fetched = if sorts_here { usize::MAX } else { limit };
    let RowList { mut rows, mut is_truncated } =
        ctx.rows_in_group::<ServiceRow>(&path, fetched, ctx.group()).await?;
    if sorts_here {
        rows.sort_by_key(|row| row.status);
        is_truncated = rows.len() > limit;
        rows.truncate(limit);
        if is_truncated && ctx.is_json {
            print_error(truncation_note(true).trim_end());
        }
    }
    Ok(ctx.format_rows(&rows, |rows| format_table(rows) + truncation_note(is_truncated)))
}

async fn create(ctx: &CommandContext, name: &ResourceName) -> Result<String> {
    namespace_check::reject_near_miss(ctx, &name.namespace).await?;
    // Nacos's default threshold of 0 would turn protection on.
    let form = format!("{}&protectThreshold=-1", name.v3_query("serviceName"));
    let result: Value = parse_response(&ctx.server.post_form(NACOS_SERVICE, form).await?)?;
    seen_namespaces::note(&name.namespace);
    Ok(ctx.format_result(&result, format!("created service {name}\n")))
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

async fn register(ctx: &CommandContext, args: RegisterArgs) -> Result<String> {
    let RegisterArgs { service, address, weight, cluster, metadata, ephemeral, context_path } =
        args;
    let name = service.resolve(ctx)?;
    let weight = weight.unwrap_or(1.0);
    let metadata = BTreeMap::from_iter(metadata);
    let context_path = context_path.resolve(ctx);
    let (ip, port) = split_address(&address)
        .with_context(|| format!("invalid address {address:?}: expected IP:PORT or [IPV6]:PORT"))?;
    namespace_check::reject_near_miss(ctx, &name.namespace).await?;
    let form = format!(
        "{}&ip={}&port={port}&clusterName={}&weight={weight}&ephemeral={ephemeral}&metadata={}",
        name.v3_query("serviceName"),
        encoded(ip),
        encoded(cluster.as_deref().unwrap_or(DEFAULT_CLUSTER)),
        encoded(&json!(metadata).to_string())
    );
    let response = ctx.server.post_form(&format!("{context_path}{NACOS_INSTANCE}"), form).await?;
    let result = instance_result(&response)
        .with_context(|| format!("cannot register {address} in service {name}"))?;
    seen_namespaces::note(&name.namespace);
    let kind = if ephemeral {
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

/// Returns the body of a response from a route below the context path.
fn instance_result(response: &ApiResponse) -> Result<Value> {
    if response.status == 404 {
        bail!("route not found. Set --context-path to the server's context_path");
    }
    Ok(parse_response(response)?)
}

/// One row of [`NACOS_PUBLISHERS`].
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PublishedInstance {
    client_id: String,
    ip: String,
    port: u16,
    cluster_name: String,
}

/// Fails if a client has registered one of the instances together with others. Nacos's route keeps
/// such an instance, but reports success.
async fn reject_batch_members(
    ctx: &CommandContext,
    name: &ResourceName,
    instances: &[InstanceRow],
    context_path: &str,
) -> Result<()> {
    let path = format!("{context_path}{NACOS_PUBLISHERS}?{}", name.v3_query("serviceName"));
    let mut body = instance_result(&ctx.server.get(&path).await?)
        .with_context(|| format!("cannot list the clients of service {name}"))?;
    let published: Vec<PublishedInstance> =
        serde_json::from_value(body.get_mut("data").map(Value::take).unwrap_or_default())?;
    for instance in instances {
        let is_it = |it: &&PublishedInstance| {
            it.ip == instance.ip && it.port == instance.port && it.cluster_name == instance.cluster
        };
        for owner in published.iter().filter(is_it) {
            let count = published.iter().filter(|it| it.client_id == owner.client_id).count();
            if count > 1 {
                bail!(
                    "cannot deregister {} from service {name}: it is one of a batch of {count} \
                     instances, which only their client can deregister. Nothing was deregistered. \
                     To stop traffic to it, use `quorate service disable`",
                    address(instance)
                );
            }
        }
    }
    Ok(())
}

async fn deregister(
    ctx: &CommandContext,
    name: &ResourceName,
    addresses: &[String],
    context_path: &str,
) -> Result<String> {
    let instances = find(ctx, name, addresses).await?;
    if instances.iter().any(|instance| instance.is_ephemeral) {
        reject_batch_members(ctx, name, &instances, context_path).await?;
    }
    for (done, instance) in instances.iter().enumerate() {
        let ip = encoded(&instance.ip);
        let cluster = encoded(&instance.cluster);
        let port = instance.port;
        let ephemeral = instance.is_ephemeral;
        let path = format!(
            "{context_path}{NACOS_INSTANCE}?{}&ip={ip}&port={port}&clusterName={cluster}&ephemeral={ephemeral}",
            name.v3_query("serviceName")
        );
        let response = ctx.server.delete(&path).await;
        response.and_then(|response| instance_result(&response)).with_context(|| {
            let address = address(instance);
            let total = instances.len();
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
        let status = describe_status(it);
        row([ResourceName::from(&it.name).to_string(), healthy, enabled, instances, status])
    }));
    table(&lines)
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
