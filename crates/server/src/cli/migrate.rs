//! `quorate migrate` on the command line.

use std::time::Duration;

use clap::{ArgAction, ArgGroup, ArgMatches, Command, value_parser};

use super::arguments::{login, option, other_cluster, switch};
use super::cluster::{reach, server_flags};
use crate::administer::migrate::{Choice, MigrateTask, MigrationSource, MigrationStep};

/// One of the steps: all of them say where from.
fn step(name: &'static str, about: &'static str, may_be_tables: bool) -> Command {
    let [from, user, password] = other_cluster();
    let command = Command::new(name)
        .about(about)
        .args([if may_be_tables { from } else { from.required(true) }, user, password])
        .arg(
            option("namespaces", "namespaces", "IDS", "Only these, with commas [default: all]")
                .value_delimiter(',')
                .action(ArgAction::Append),
        );
    if !may_be_tables {
        return command;
    }
    command
        .arg(
            option(
                "tables",
                "tables",
                "PATH",
                "Instead: its database, as mysqldump or mysql --batch writes it; files or folders",
            )
            .num_args(1..)
            .action(ArgAction::Append),
        )
        .group(ArgGroup::new("origin").args(["from", "tables"]).required(true))
        .arg(
            option(
                "history",
                "history",
                "N",
                "Also so many earlier contents of each configuration",
            )
            .value_parser(value_parser!(usize)),
        )
        .arg(switch("replace", "replace", "Overwrite what is here and differs"))
}

pub(super) fn command() -> Command {
    let every = option("every", "every", "DURATION", "How often both are compared [default: 3s]")
        .value_parser(crate::config::probe_timeout);
    Command::new("migrate")
        .about("Moves from a Nacos cluster to this one, while its clients go on")
        .after_help(
            "plan and copy; follow while clients are pointed at this cluster one by one; verify; finish. \
             Until then the way back is to point them at the old address.",
        )
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(server_flags())
        .arg(switch("json", "json", "JSON instead of tables").global(true))
        .subcommand(step("plan", "Says what would be copied, and writes nothing", true))
        .subcommand(step("copy", "Copies what is not here yet; again as often as you like", true))
        .subcommand(
            step("follow", "Keeps both clusters equal until finish is called or it is told to end", false)
                .arg(every)
                .arg(switch(
                    "trust_losses",
                    "trust-losses",
                    "Remove on one side what is gone on the other, however much",
                )),
        )
        .subcommand(step("verify", "Says what differs and who is where; exits 1 when something does", false))
        .subcommand(
            step("finish", "Ends it, once nobody is at the old cluster", false)
                .arg(switch("force", "force", "Although somebody is, or something differs")),
        )
}

pub(super) fn task(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> MigrateTask {
    let (reach, is_json) = (reach(flags, environment), flags.get_flag("json"));
    // clap has checked that it is there.
    let (verb, flags) = flags.subcommand().unwrap_or(("plan", flags));
    let many = |key: &str| -> Vec<String> {
        flags.try_get_many(key).ok().flatten().into_iter().flatten().cloned().collect()
    };
    let given = |key: &str| flags.try_get_one::<bool>(key).ok().flatten() == Some(&true);
    let origin = match flags.get_one::<String>("from").cloned() {
        Some(url) => MigrationSource::Server { url, login: login(flags) },
        None => MigrationSource::Tables(many("tables").into_iter().map(Into::into).collect()),
    };
    let versions = flags.try_get_one("history").ok().flatten().copied().unwrap_or_default();
    let step = match verb {
        "copy" => MigrationStep::Copy,
        "follow" => MigrationStep::Follow {
            every: flags.get_one("every").copied().unwrap_or(Duration::from_secs(3)),
            trusts_losses: given("trust_losses"),
        },
        "verify" => MigrationStep::Verify,
        "finish" => MigrationStep::Finish { is_forced: given("force") },
        _ => MigrationStep::Plan,
    };
    MigrateTask {
        reach,
        is_json,
        origin,
        choice: Choice { namespaces: many("namespaces"), versions },
        replaces: given("replace"),
        step,
    }
}
