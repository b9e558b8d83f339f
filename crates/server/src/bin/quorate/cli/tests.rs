//! Tests of parsing the command line.

use std::net::TcpListener;
use std::time::Duration;

use clap::error::ErrorKind;
use quorate::settings::Settings;
use quorate::settings::schema::default_value;

use super::args::connection::ClientFlags;
use super::operations::backup::args::BackupCommand;
use super::*;

fn parse_words(words: &[&str]) -> Result<RootCommand, clap::Error> {
    parse(std::iter::once("quorate").chain(words.iter().copied()).map(OsString::from))
}

fn parse_line(line: &str) -> RootCommand {
    parse_words(&line.split(' ').collect::<Vec<_>>()).expect(line)
}

fn lookup(variables: &[(&str, &str)]) -> impl Fn(&str) -> Option<String> {
    move |name| {
        let found = variables.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| (*value).to_owned())
    }
}

fn serve(words: &[&str], environment: &[(&str, &str)]) -> Settings {
    let parsed = parse_words(&[&["serve"], words].concat()).expect("known flags");
    let RootCommand::Serve(args) = parsed else { panic!("{parsed:?}") };
    Settings::from_raw(args.settings(&lookup(environment))).expect("valid settings")
}

#[test]
fn flag_wins_over_environment_over_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("quorate.toml");
    std::fs::write(&file, "data_dir = \"f\"\nraft_heartbeat = \"31ms\"\nlog = \"warn\"\n").unwrap();
    let file = file.to_str().unwrap();
    let environment =
        [("QUORATE_CONFIG", file), ("QUORATE_DATA_DIR", "e"), ("QUORATE_LOG", "error")];
    let config = serve(&["--data-dir", "c"], &environment);
    assert_eq!(config.data_dir.to_str(), Some("c"));
    assert_eq!(config.log, "error");
    assert_eq!(config.raft.heartbeat, Duration::from_millis(31));
    // --config wins over QUORATE_CONFIG; an empty variable counts as unset.
    let environment = [("QUORATE_CONFIG", "/nowhere"), ("QUORATE_LOG", "")];
    assert_eq!(serve(&["--config", file], &environment).log, "warn");
    assert_eq!(
        serve(&[], &[("QUORATE_CONFIG", ""), ("QUORATE_PEER", "?")]).log,
        default_value("log")
    );
}

/// The Docker image's default command must listen on all interfaces, so that published ports
/// reach the node. An explicit setting still overrides that.
#[test]
fn image_default_command_listens_on_all_interfaces() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/Dockerfile");
    let text = std::fs::read_to_string(path).unwrap();
    let command = text.lines().find_map(|line| line.strip_prefix("CMD ")).unwrap();
    let words: Vec<&str> = serde_json::from_str(command).unwrap();
    let (first, rest) = words.split_first().unwrap();
    assert_eq!(*first, "serve");
    let listens = |environment: &[(&str, &str)]| {
        let config = serve(rest, environment);
        [config.http_listen, config.grpc_listen, config.peer_listen].map(|it| it.to_string())
    };
    assert_eq!(listens(&[]), ["0.0.0.0:8848", "0.0.0.0:9848", "127.0.0.1:7848"]);
    assert_eq!(
        listens(&[("QUORATE_HTTP_LISTEN", "127.0.0.1:9000")]),
        ["127.0.0.1:9000", "127.0.0.1:10000", "127.0.0.1:8000"]
    );
}

#[test]
fn boolean_flag_needs_no_value() {
    let peers = ["--peers", "127.0.0.1:7848,b:7848"];
    for (words, expected) in [
        (vec!["--join-only"], true),
        (vec!["--join-only=true"], true),
        (vec!["--join-only=false"], false),
        (vec![], false),
    ] {
        let words = [&words[..], &peers].concat();
        assert_eq!(serve(&words, &[]).join_only, expected, "{words:?}");
    }
    assert!(serve(&peers, &[("QUORATE_JOIN_ONLY", "1")]).join_only);
}

#[test]
fn health_prefers_own_node_to_server_variable() {
    let parse_health = |words: &[&str]| {
        let parsed = parse_words(&[&["health"], words].concat()).unwrap();
        let RootCommand::Health(args) = parsed else { panic!("{parsed:?}") };
        args
    };
    let health = |words: &[&str], environment: &[(&str, &str)]| {
        let target = |args: HealthArgs, flags: &ClientFlags<'_>| args.target(flags);
        parse_health(words).run_without_default_profile(&lookup(environment), target).unwrap()
    };
    assert_eq!(parse_health(&["--timeout", "300ms"]).args.timeout, Duration::from_millis(300));
    assert_eq!(health(&["--http", "127.0.0.1:1"], &[]).server.as_deref(), Some("127.0.0.1:1"));
    assert_eq!(health(&[], &[]).connect_options.data_dir.to_str(), Some("./quorate-data"));
    let both = [("QUORATE_DATA_DIR", "e"), ("QUORATE_SERVER", "s")];
    assert_eq!(health(&[], &both).connect_options.data_dir.to_str(), Some("e"));
    assert_eq!(health(&["--data-dir", "d"], &both).connect_options.data_dir.to_str(), Some("d"));
    assert_eq!(health(&[], &both).server, None);
    assert_eq!(health(&[], &both[1..]).server.as_deref(), Some("s"));
    assert_eq!(health(&["--server", "f"], &both).server.as_deref(), Some("f"));
}

#[test]
fn output_flag_sets_json_in_any_position() {
    for (line, expected) in [
        ("-o json config ls", true),
        ("config -o json ls", true),
        ("config ls --output=json", true),
        ("config ls --json -o json", true),
        ("config --json ls", true),
        ("config ls -o table", false),
        ("config ls", false),
    ] {
        let RootCommand::Config(args) = parse_line(line) else { panic!("{line}") };
        let is_json = args.run(&lookup(&[]), |_, flags| flags.is_json).unwrap();
        assert_eq!(is_json, expected, "{line}");
    }
}

#[test]
fn invalid_arguments_are_rejected() {
    // A command that is accepted by mistake must not reach a node at the default address.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = listener.local_addr().unwrap().to_string();
    let variables = [("QUORATE_SERVER", server.as_str())];
    for (words, expected) in [
        (vec![], ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand),
        (vec!["--help"], ErrorKind::DisplayHelp),
        (vec!["--version"], ErrorKind::DisplayVersion),
        (vec!["server"], ErrorKind::InvalidSubcommand),
        (vec!["serve", "--port", "1"], ErrorKind::UnknownArgument),
        (vec!["serve", "--peers"], ErrorKind::InvalidValue),
        (vec!["status", "--json", "-o", "table"], ErrorKind::ArgumentConflict),
        (vec!["status", "-o", "yaml"], ErrorKind::InvalidValue),
        (vec!["status", "--server", ""], ErrorKind::InvalidValue),
        (vec!["backup", "show"], ErrorKind::ValueValidation),
        (vec!["backup", "--stale", "now"], ErrorKind::ArgumentConflict),
        (vec!["backup", "verify"], ErrorKind::MissingRequiredArgument),
        (vec!["backup", "restore"], ErrorKind::MissingRequiredArgument),
        (vec!["role", "add", "r", "dev:*:*"], ErrorKind::MissingRequiredArgument),
        (vec!["health", "--timeout", "soon"], ErrorKind::ValueValidation),
    ] {
        let result = parse_words(&words).and_then(|parsed| parsed.run(&lookup(&variables)));
        let error = result.expect_err("should be refused");
        assert_eq!(error.kind(), expected, "{words:?}: {error}");
    }
}

#[test]
fn command_definitions_are_consistent() {
    command().debug_assert();
}

#[test]
fn help_lists_every_command_once_under_a_heading() {
    let mut root = command();
    root.build();
    let hidden = root.get_subcommands().filter(|it| it.is_hide_set()).map(Command::get_name);
    assert_eq!(hidden.collect::<Vec<_>>(), ["restore"]);
    for words in [&["--help"][..], &["-h"], &["help"], &[]] {
        let help = parse_words(words).unwrap_err().to_string();
        assert!(
            help.contains("\nAccess control:\n  auth ") && !help.contains("Commands:"),
            "{help}"
        );
        for name in root.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name) {
            let count = help.matches(&format!("\n  {name} ")).count();
            assert_eq!(count, 1, "list `{name}` once in help_groups.rs:\n{help}");
        }
    }
}

/// Returns the arguments of `quorate restore` or `quorate backup restore`.
fn restore_args(command: &RootCommand) -> Option<&RestoreArgs> {
    if let RootCommand::Restore(args) = command {
        return Some(args);
    }
    let RootCommand::Backup(backup) = command else { return None };
    let Some(BackupCommand::Restore(args)) = &backup.args.command else { return None };
    Some(args)
}

#[test]
fn restore_spellings_parse_alike() {
    // A restore has several spellings of the same arguments, so compare their effect.
    let parsed = |line: &str| {
        let command = parse_line(line);
        let Some(args) = restore_args(&command) else { return format!("{command:?}") };
        let RestoreArgs { data_dir, bump_revision, key_file, output, .. } = args;
        format!("{:?}", (args.backup(), data_dir, bump_revision, key_file, output))
    };
    for (other, usual) in [
        ("restore f --data-dir d", "backup restore f --data-dir d"),
        ("snapshot restore --from f --data-dir d", "backup --data-dir d restore f"),
        (
            "restore f --data-dir d --encryption-key-file k --json",
            "backup --encryption-key-file k --json restore f --data-dir d",
        ),
    ] {
        assert_eq!(parsed(other), parsed(usual));
    }
    let words = ["backup", "restore", "f", "--data-dir", "d", "--server", "127.0.0.1:1"];
    assert_eq!(parse_words(&words).unwrap_err().kind(), ErrorKind::UnknownArgument);
}

#[test]
fn time_flags_accept_the_same_forms() {
    for line in [
        "config restore --to",
        "config publish a --at",
        "apply -f d --at",
        "backup verify d --before",
        "backup restore d --data-dir d --before",
    ] {
        let parsed = |time| {
            let words: Vec<_> = line.split(' ').chain([time]).collect();
            parse_words(&words).map(|it| format!("{it:?}"))
        };
        for time in ["2026-03-01T06:30:00Z", "2026-03-01 14:30 +08:00"] {
            assert!(parsed(time).unwrap().contains("1772346600000"), "{line} {time}");
        }
        let error = parsed("2026-03-01 14:30").unwrap_err();
        assert!(error.to_string().contains("no time zone"), "{line}: {error}");
    }
}
