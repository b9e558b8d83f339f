//! Arguments of `quorate service`.

use clap::{Args, Subcommand};

use super::settings::ServiceUpdateFlags;
use crate::cli::args::data::{ContextPathFlag, LimitFlag, split_assignment};
use crate::cli::args::time_arg;
use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;

const WEIGHT_HELP: &str = "Weight from 0 (no traffic) to 10000; instances start with 1";

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum ServiceCommand {
    /// List services
    #[command(visible_alias = "ls")]
    List(ServiceListArgs),
    /// List the instances of a service
    #[command(visible_alias = "show", alias = "describe")]
    Get(ServiceNameArg),
    /// List the instances of all services, or of one
    Instances {
        /// Service, as [[NAMESPACE/]GROUP/]SERVICE [default: all]
        #[arg(conflicts_with = "rows")]
        name: Option<String>,
        /// Same as NAME
        #[arg(long, value_name = "NAME", conflicts_with_all = ["name", "rows"])]
        service: Option<String>,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// Show the registrations, removals and health changes of a service, with their causes
    #[command(aliases = ["timeline", "history"])]
    Events {
        #[command(flatten)]
        service: ServiceNameArg,
        /// Maximum age of the events, such as 12h, or a time such as "2026-03-01 14:30 +08:00"
        #[arg(long, value_name = "AGE|TIME", value_parser = time_arg::since)]
        since: Option<String>,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// List the instances of a service after each change
    Watch(ServiceNameArg),
    /// List the callers and dependencies of a service
    #[command(visible_alias = "callers", alias = "dependencies")]
    Subscribers {
        #[command(flatten)]
        service: ServiceNameArg,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// Create a service without instances
    #[command(visible_alias = "add")]
    Create(ServiceNameArg),
    /// Set the protection threshold or the health checker of a service
    #[command(alias = "set")]
    Update {
        #[command(flatten)]
        service: ServiceNameArg,
        #[command(flatten)]
        flags: ServiceUpdateFlags,
    },
    /// Delete a service that has no instances
    #[command(visible_aliases = ["rm", "remove"], alias = "del")]
    Delete(ServiceNameArg),
    /// Register an instance, creating the service if needed
    Register(RegisterArgs),
    /// Deregister instances
    #[command(alias = "unregister")]
    Deregister {
        #[command(flatten)]
        service: ServiceNameArg,
        #[command(flatten)]
        instances: AddressesArg,
        #[command(flatten)]
        context_path: ContextPathFlag,
    },
    /// Resume routing traffic to instances
    Enable {
        #[command(flatten)]
        service: ServiceNameArg,
        #[command(flatten)]
        instances: AddressesArg,
    },
    /// Stop routing traffic to instances
    #[command(alias = "drain")]
    Disable {
        #[command(flatten)]
        service: ServiceNameArg,
        #[command(flatten)]
        instances: AddressesArg,
    },
    /// Set the load balancing weight of instances
    Weight {
        #[command(flatten)]
        service: ServiceNameArg,
        #[arg(help = WEIGHT_HELP)]
        weight: f64,
        #[command(flatten)]
        instances: AddressesArg,
    },
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ServiceListArgs {
    /// Text that the name or group must contain
    pub(super) text: Option<String>,
    /// List only services with an instance there
    #[arg(long, value_name = "IP[:PORT]")]
    pub(super) address: Option<String>,
    /// List services with unhealthy instances first
    #[arg(long)]
    pub(super) unhealthy_first: bool,
    /// List only services that are down
    #[arg(long)]
    pub(super) down: bool,
    #[command(flatten)]
    pub(super) limit: LimitFlag,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ServiceNameArg {
    /// Service, as [[NAMESPACE/]GROUP/]SERVICE
    name: String,
}

impl ServiceNameArg {
    /// Parses the name, applying `--namespace` and `--group`.
    pub(super) fn resolve(&self, ctx: &CommandContext) -> anyhow::Result<ResourceName> {
        ctx.service_name(&self.name)
    }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct AddressesArg {
    /// Instance addresses, as `service get` prints them
    #[arg(value_name = "IP:PORT", required = true)]
    pub(super) addresses: Vec<String>,
}

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The instance is persistent by default: the server checks its health, and it stays \
        registered until you deregister it. A service cannot have both persistent and ephemeral \
        instances."
)]
pub(in crate::cli) struct RegisterArgs {
    #[command(flatten)]
    pub(super) service: ServiceNameArg,
    /// Instance address
    #[arg(value_name = "IP:PORT")]
    pub(super) address: String,
    #[arg(long, help = WEIGHT_HELP)]
    pub(super) weight: Option<f64>,
    /// Cluster name [default: DEFAULT]
    #[arg(long, value_name = "NAME")]
    pub(super) cluster: Option<String>,
    /// Instance metadata; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    pub(super) metadata: Vec<(String, String)>,
    /// Register an ephemeral instance. The CLI sends no heartbeats, so it expires after 30 seconds
    /// unless another program sends them
    #[arg(long)]
    pub(super) ephemeral: bool,
    #[command(flatten)]
    pub(super) context_path: ContextPathFlag,
}

fn parse_pair(pair: &str) -> Result<(String, String), &'static str> {
    let pair = split_assignment(pair).filter(|(key, _)| !key.is_empty());
    pair.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}
