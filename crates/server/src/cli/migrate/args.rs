//! The arguments of `quorate migrate`.

use std::time::Duration;

use clap::{ArgAction, ArgGroup, ArgMatches, Command, value_parser};

use super::{
    FollowOptions, MigrateTask, MigrationScope, MigrationSource, MigrationStep, SyncConflictPolicy,
    SyncOptions,
};
use crate::cli::args::{login, option, other_cluster, switch};
use crate::cli::client::args::{connect_options, server_flags};

const DEFAULT_INTERVAL: Duration = Duration::from_secs(3);
const DEFAULT_FAIL_AFTER: Duration = Duration::from_mins(5);

/// Returns a subcommand with the flags that all steps share.
fn step(name: &'static str, about: &'static str) -> Command {
    let help = "Namespace IDs, separated by commas [default: all]";
    Command::new(name).about(about).args(other_cluster()).arg(
        option("namespaces", "namespaces", "IDS", help)
            .value_delimiter(',')
            .action(ArgAction::Append),
    )
}

/// Returns a step that needs a running Nacos cluster.
fn live_step(name: &'static str, about: &'static str) -> Command {
    step(name, about).mut_arg("from", |from| from.required(true))
}

/// Returns a step that reads either a running Nacos cluster or a database dump.
fn dump_step(name: &'static str, about: &'static str) -> Command {
    let help = "MySQL or PostgreSQL dump of the Nacos database, or `mysql --batch` output, to read instead of \
        --from; files or directories";
    step(name, about)
        .arg(option("tables", "tables", "PATH", help).num_args(1..).action(ArgAction::Append))
        .group(ArgGroup::new("source").args(["from", "tables"]).required(true))
}

fn copy_step(name: &'static str, about: &'static str) -> Command {
    let help = "Number of earlier versions to copy for each configuration [default: 0]";
    dump_step(name, about)
        .arg(option("history", "history", "N", help).value_parser(value_parser!(usize)))
        .arg(switch("replace", "replace", "Overwrite items that differ or were deleted in Quorate"))
}

fn follow_step() -> Command {
    live_step("follow", "Keep Nacos and Quorate in sync until you run `finish`").args([
        option("every", "every", "DURATION", "Pause between sync passes [default: 3s]")
            .value_parser(crate::settings::probe_timeout),
        option(
            "on_conflict",
            "on-conflict",
            "POLICY",
            "Side that wins when an item changed in both clusters; skip leaves both as they are [default: nacos]",
        )
        .value_parser(["nacos", "quorate", "skip"]),
        switch(
            "one_way",
            "one-way",
            "Never write configurations, beta releases or namespaces to Nacos; instances still sync both ways",
        ),
        switch("trust_losses", "trust-losses", "Sync mass deletions instead of pausing"),
        option(
            "fail_after",
            "fail-after",
            "DURATION",
            "Exit with an error after the sync has failed for this long [default: 5m]",
        )
        .value_parser(crate::settings::duration),
    ])
}

pub(in crate::cli) fn command() -> Command {
    Command::new("migrate")
        .about("Migrate from Nacos to Quorate without downtime")
        .after_help(
            "Run plan and copy, then keep follow running while you point your applications at Quorate one by \
             one. End with verify and finish. Until then, you can roll back by pointing them at Nacos again.",
        )
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(server_flags())
        .arg(switch("json", "json", "Print JSON instead of tables").global(true))
        .subcommand(copy_step("plan", "Show what would and would not be copied, without writing anything"))
        .subcommand(copy_step("copy", "Copy data from Nacos to Quorate; safe to repeat"))
        .subcommand(follow_step())
        .subcommand(dump_step(
            "verify",
            "List differences and the clients that still use Nacos; exit with 1 if anything differs",
        ))
        .subcommand(
            live_step("finish", "End the sync once the clusters are equal and no client uses Nacos")
                .arg(switch("force", "force", "End the sync even if clients or differences remain")),
        )
}

fn follow_options(flags: &ArgMatches) -> FollowOptions {
    let on_conflict = flags.get_one::<String>("on_conflict").map(|policy| match &**policy {
        "nacos" => SyncConflictPolicy::Nacos,
        "quorate" => SyncConflictPolicy::Quorate,
        _ => SyncConflictPolicy::Skip,
    });
    FollowOptions {
        interval: flags.get_one("every").copied().unwrap_or(DEFAULT_INTERVAL),
        fail_after: flags.get_one("fail_after").copied().unwrap_or(DEFAULT_FAIL_AFTER),
        sync: SyncOptions {
            on_conflict,
            is_one_way: flags.get_flag("one_way"),
            trusts_losses: flags.get_flag("trust_losses"),
        },
    }
}

pub(in crate::cli) fn task(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> MigrateTask {
    let (connection, is_json) = (connect_options(flags, environment), flags.get_flag("json"));
    // clap requires a subcommand.
    let (verb, flags) = flags.subcommand().unwrap_or(("plan", flags));
    let values = |key: &str| -> Vec<String> {
        flags.try_get_many(key).ok().flatten().into_iter().flatten().cloned().collect()
    };
    let is_set = |key: &str| flags.try_get_one::<bool>(key).ok().flatten() == Some(&true);
    let source = match flags.get_one::<String>("from").cloned() {
        Some(url) => MigrationSource::Server { url, login: login(flags) },
        None => MigrationSource::Tables(values("tables").into_iter().map(Into::into).collect()),
    };
    let versions = flags.try_get_one("history").ok().flatten().copied().unwrap_or_default();
    let step = match verb {
        "copy" => MigrationStep::Copy,
        "follow" => MigrationStep::Follow(follow_options(flags)),
        "verify" => MigrationStep::Verify,
        "finish" => MigrationStep::Finish { is_forced: is_set("force") },
        _ => MigrationStep::Plan,
    };
    let selection = MigrationScope { namespaces: values("namespaces"), versions };
    MigrateTask {
        connect_options: connection,
        is_json,
        source,
        selection,
        replaces: is_set("replace"),
        step,
    }
}
