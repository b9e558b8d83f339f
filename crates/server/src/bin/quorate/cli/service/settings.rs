//! `quorate service update`. Nacos's routes reset every setting that a request omits, so the command
//! sends the current values with the changed ones.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Args};
use quorate::codec::form::encoded;
use quorate_core::naming::DEFAULT_CLUSTER;
use serde::Deserialize;
use serde_json::Value;

use super::NACOS_SERVICE;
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
    protect_threshold: Option<f32>,
    /// Health checker of persistent instances, such as '{"type":"HTTP","path":"/health","timeoutMs":2000}'
    #[arg(long, alias = "health-check", value_name = "JSON", group = "change")]
    health_checker: Option<String>,
    /// Cluster whose health checker to replace [default: DEFAULT]
    #[arg(long, value_name = "NAME", requires = "health_checker")]
    cluster: Option<String>,
}

fn parse_threshold(text: &str) -> Result<f32, &'static str> {
    let threshold = text.parse().ok().filter(|it: &f32| it.is_finite() && *it <= 1.0);
    threshold.ok_or("expected a number from 0 to 1, or -1")
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CurrentService {
    ephemeral: bool,
    metadata: Value,
    selector: Value,
    cluster_map: BTreeMap<String, CurrentCluster>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CurrentCluster {
    healthy_check_port: u16,
    use_instance_port_for_check: bool,
    metadata: Value,
}

pub(super) async fn update(
    ctx: &CommandContext,
    name: &ResourceName,
    flags: ServiceUpdateFlags,
) -> Result<String> {
    let key = name.v3_query("serviceName");
    let response = ctx.server.get(&format!("{NACOS_SERVICE}?{key}")).await?;
    if response.status == 404 {
        seen_namespaces::note(&name.namespace);
        bail!(service_not_found(ctx, name).await);
    }
    let current = parse_response::<DataEnvelope<CurrentService>>(&response)?.data;
    let mut result = Value::Null;
    // The checker goes first, so that an invalid one leaves everything unchanged.
    if let Some(checker) = &flags.health_checker {
        ensure!(
            !current.ephemeral,
            "service {name} is ephemeral: only persistent instances are checked"
        );
        let cluster_name = flags.cluster.as_deref().unwrap_or(DEFAULT_CLUSTER);
        let cluster = current.cluster_map.get(cluster_name).with_context(|| {
            format!("service {name} has no instance in cluster {cluster_name:?}: register one, or pass --cluster")
        })?;
        let form = format!(
            "{key}&clusterName={}&checkPort={}&useInstancePort4Check={}&metadata={}&healthChecker={}",
            encoded(cluster_name),
            cluster.healthy_check_port,
            cluster.use_instance_port_for_check,
            encoded(&cluster.metadata.to_string()),
            encoded(checker)
        );
        result =
            parse_response(&ctx.server.put_form(&format!("{NACOS_SERVICE}/cluster"), form).await?)?;
    }
    if let Some(threshold) = flags.protect_threshold {
        let form = format!(
            "{key}&protectThreshold={threshold}&metadata={}&selector={}",
            encoded(&current.metadata.to_string()),
            encoded(&current.selector.to_string())
        );
        result = parse_response(&ctx.server.put_form(NACOS_SERVICE, form).await?)?;
    }
    Ok(ctx.format_result(&result, format!("updated service {name}\n")))
}
