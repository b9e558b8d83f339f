//! `quorate service update`: changes single settings of a service.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Args};
use quorate::codec::bounded_json::name_limit;
use quorate::domain::service_records::checker::reset_omitted_fields;
use quorate_core::naming::DEFAULT_CLUSTER;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::{NACOS_SERVICE, PATH};
use crate::cli::applications::clients::service_not_found;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::resource_name::ResourceName;
use crate::client::response::{DataEnvelope, parse_response};

#[derive(Debug, Clone, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)))]
pub(crate) struct ServiceUpdateFlags {
    /// Healthy fraction (0 to 1) at or below which clients also receive unhealthy instances; -1
    /// turns protection off
    #[arg(long, alias = "protection-threshold", value_name = "FRACTION", group = "change")]
    #[arg(allow_negative_numbers = true, value_parser = parse_threshold)]
    protect_threshold: Option<f64>,
    /// Health checker of persistent instances, such as '{"type":"HTTP","path":"/health","timeoutMs":2000}'.
    /// Without a type, only the given fields change
    #[arg(long, alias = "health-check", value_name = "JSON", group = "change")]
    health_checker: Option<String>,
    /// Cluster whose health checker to set [default: DEFAULT]
    #[arg(long, value_name = "NAME", requires = "health_checker")]
    cluster: Option<String>,
}

fn parse_threshold(text: &str) -> Result<f64, &'static str> {
    let threshold = text.parse().ok().filter(|it: &f64| it.is_finite() && *it <= 1.0);
    threshold.ok_or("expected a number from 0 to 1, or -1")
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CurrentService {
    ephemeral: bool,
    cluster_map: BTreeMap<String, IgnoredAny>,
}

pub(super) async fn update(
    ctx: &CommandContext,
    name: &ResourceName,
    flags: ServiceUpdateFlags,
) -> Result<String> {
    let key = name.v3_query("serviceName");
    let response = ctx.server.get(&format!("{NACOS_SERVICE}?{key}")).await?;
    if response.is_not_found() {
        seen_namespaces::note(&name.namespace);
        bail!(service_not_found(ctx, name).await);
    }
    let current = parse_response::<DataEnvelope<CurrentService>>(&response)?.data;
    let mut cluster = None;
    if let Some(checker) = &flags.health_checker {
        ensure!(
            !current.ephemeral,
            "service {name} is ephemeral: only persistent instances are checked"
        );
        let cluster_name = flags.cluster.as_deref().unwrap_or(DEFAULT_CLUSTER);
        ensure!(
            current.cluster_map.contains_key(cluster_name),
            "service {name} has no instance in cluster {cluster_name:?}: register one, or pass --cluster"
        );
        let mut fields: Map<String, Value> = serde_json::from_str(checker)
            .map_err(name_limit)
            .context("invalid --health-checker: expected a JSON object")?;
        if fields.contains_key("type") {
            reset_omitted_fields(&mut fields);
        }
        cluster = Some(json!({"name": cluster_name, "healthChecker": fields}));
    }
    let request = json!({"namespace": name.namespace, "group": name.group, "service": name.name,
        "protectThreshold": flags.protect_threshold, "cluster": cluster});
    let _: IgnoredAny = ctx.server.post_json(&format!("{PATH}/settings"), &request).await?;
    // The output of `--json` is Nacos's envelope, like that of `service create`.
    let result = json!({"code": 0, "message": "success", "data": "ok"});
    Ok(ctx.format_result(&result, format!("updated service {name}\n")))
}
