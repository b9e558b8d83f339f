//! Arguments of `quorate service`.

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};

use super::{InstanceChange, Registration, ServiceTask};
use crate::cli::args::{option, switch};
use crate::cli::data_args::{
    command_group, context_path, context_path_flag, default_group, group, limit, name_argument,
    optional_text, query, row_limit, subcommand, text,
};

pub(in crate::cli) fn command() -> Command {
    let list = subcommand("list", "List services").visible_alias("ls").args([
        Arg::new("text").value_name("TEXT").help("Text that the name or group must contain"),
        option("address", "address", "IP[:PORT]", "List only services with an instance there"),
        switch("unhealthy", "unhealthy-first", "List services with unhealthy instances first"),
        limit(),
    ]);
    let get = subcommand("get", "List the instances of a service")
        .visible_alias("show")
        .aliases(["describe", "instances"]);
    let delete = subcommand("delete", "Delete a service that has no instances")
        .visible_aliases(["rm", "remove"])
        .alias("del");
    let deregister = subcommand("deregister", "Deregister instances").alias("unregister").args([
        service_name(),
        addresses(),
        context_path_flag(),
    ]);
    command_group("service", "Manage services and their instances")
        .aliases(["services", "svc"])
        .arg(default_group())
        .subcommands([
            list,
            get.arg(service_name()),
            subcommand("watch", "List the instances of a service after each change")
                .arg(service_name()),
            subcommand("create", "Create a service without instances")
                .visible_alias("add")
                .arg(service_name()),
            delete.arg(service_name()),
            register(),
            deregister,
            subcommand("enable", "Resume routing traffic to instances")
                .args([service_name(), addresses()]),
            subcommand("disable", "Stop routing traffic to instances")
                .args([service_name(), addresses()]),
            subcommand("weight", "Set the load balancing weight of instances").args([
                service_name(),
                weight().required(true),
                addresses(),
            ]),
        ])
}

fn register() -> Command {
    let parse_pair = |pair: &str| {
        let pair = pair.split_once('=').filter(|(key, _)| !key.is_empty());
        pair.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
    };
    subcommand("register", "Register an instance, creating the service if needed")
        .after_help(
            "The instance is persistent by default: the server checks its health, and it stays \
             registered until you deregister it. A service cannot have both persistent and \
             ephemeral instances.",
        )
        .args([
            service_name(),
            Arg::new("address").value_name("IP:PORT").required(true).help("Instance address"),
            weight().long("weight"),
            option("cluster", "cluster", "NAME", "Cluster name [default: DEFAULT]"),
            option("metadata", "metadata", "KEY=VALUE", "Instance metadata; can be repeated")
                .action(ArgAction::Append)
                .value_parser(parse_pair),
            switch(
                "ephemeral",
                "ephemeral",
                "Register an ephemeral instance. The CLI sends no heartbeats, so it expires after \
                 30 seconds unless another program sends them",
            ),
            context_path_flag(),
        ])
}

fn service_name() -> Arg {
    Arg::new("name")
        .value_name("NAME")
        .required(true)
        .help("Service, as [[NAMESPACE/]GROUP/]SERVICE")
}

fn addresses() -> Arg {
    Arg::new("addresses")
        .value_name("IP:PORT")
        .required(true)
        .num_args(1..)
        .help("Instance addresses, as `service get` prints them")
}

fn weight() -> Arg {
    Arg::new("weight")
        .value_name("WEIGHT")
        .value_parser(value_parser!(f64))
        .help("Weight from 0 (no traffic) to 10000; instances start with 1")
}

pub(in crate::cli) fn task(
    verb: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> ServiceTask {
    let name = name_argument(flags, "name").unwrap_or_default();
    let addresses =
        || flags.get_many::<String>("addresses").into_iter().flatten().cloned().collect();
    let weight = || flags.get_one("weight").copied().unwrap_or(1.0);
    let context_path = context_path(flags, environment);
    match verb {
        "get" => ServiceTask::Get { name },
        "watch" => ServiceTask::Watch { name },
        "create" => ServiceTask::Create { name },
        "delete" => ServiceTask::Delete { name },
        "register" => {
            let instance = Registration {
                address: text(flags, "address"),
                cluster: optional_text(flags, "cluster"),
                weight: weight(),
                metadata: flags
                    .get_many::<(String, String)>("metadata")
                    .into_iter()
                    .flatten()
                    .cloned()
                    .collect(),
                is_ephemeral: flags.get_flag("ephemeral"),
            };
            ServiceTask::Register { name, instance, context_path }
        }
        "deregister" => ServiceTask::Deregister { name, addresses: addresses(), context_path },
        "enable" | "disable" => {
            let change = InstanceChange::Enabled(verb == "enable");
            ServiceTask::Change { name, addresses: addresses(), change }
        }
        "weight" => {
            let change = InstanceChange::Weight(weight());
            ServiceTask::Change { name, addresses: addresses(), change }
        }
        _ => {
            let sort = if flags.get_flag("unhealthy") { "sort=health&" } else { "" };
            let query = query(flags, &[("text", "name"), ("address", "address")]) + sort;
            ServiceTask::List { query, group: group(flags), limit: row_limit(flags) }
        }
    }
}
