//! Generates the CLI reference page from the command definitions, and tests that it is current.

use clap::{Arg, Command};

use super::argument_rewrite::SHORTCUTS;
use crate::cli::args::connection;
use crate::cli::command;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/cli.md");

const INTRODUCTION: &str = "\
# CLI reference

<!-- Generated from the command definitions: QUORATE_UPDATE_DOCS=1 cargo test -p quorate-server cli_reference -->

This page lists every `quorate` command. For an introduction, see the [command line guide](../guides/cli.md).
";

fn is_common(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(connection::HEADING)
        || ["json", "output"].contains(&arg.get_id().as_str())
}

/// Escapes the characters that Markdown would interpret, except in code spans.
fn escaped(text: &str) -> String {
    let escape = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('*', "\\*").replace('<', "\\<"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

fn value(arg: &Arg) -> String {
    let name = arg.get_value_names().and_then(<[_]>::first);
    let name = name.map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string);
    let is_list = arg.get_num_args().is_some_and(|count| count.max_values() > 1);
    if is_list { name + "..." } else { name }
}

fn spelling(arg: &Arg) -> String {
    let Some(long) = arg.get_long() else { return value(arg) };
    let takes_value = arg.get_action().takes_values();
    format!("--{long}{}", if takes_value { format!(" {}", value(arg)) } else { String::new() })
}

/// Returns a list item for each argument.
fn list<'a>(indent: &str, arguments: impl Iterator<Item = &'a Arg>) -> String {
    let item = |arg: &Arg| {
        let short = arg.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
        let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let values = arg.get_possible_values();
        if !values.is_empty() && arg.get_action().takes_values() {
            let names: Vec<_> = values.iter().map(|value| value.get_name()).collect();
            help.push_str(&format!(" [values: {}]", names.join(", ")));
        }
        format!("{indent}- `{short}{}`: {}\n", spelling(arg), escaped(&help).replace('\n', " "))
    };
    arguments.map(item).collect()
}

/// Replaces the list items that repeat their last description in the page's current section with
/// one item that names them.
fn without_repeats(page: &str, items: &str) -> String {
    let section = page.rsplit("\n## ").next().unwrap();
    let mut text = String::new();
    let mut repeated = Vec::new();
    for item in items.lines() {
        let (name, _) = item.split_once(": ").unwrap();
        if section.lines().rfind(|line| line.starts_with(name)) == Some(item) {
            repeated.push(name.trim_start_matches([' ', '-']));
        } else {
            text.push_str(&format!("{item}\n"));
        }
    }
    if !repeated.is_empty() {
        text.push_str(&format!("  - As above: {}\n", repeated.join(", ")));
    }
    text
}

fn about(command: &Command) -> String {
    escaped(&command.get_about().map(ToString::to_string).unwrap_or_default())
}

/// Describes a command. A top-level command is a section, and its subcommands are list items.
fn section(page: &mut String, parents: &[&str], command: &Command) {
    let path = [parents, &[command.get_name()]].concat();
    let own = || command.get_arguments().filter(|arg| !arg.is_hide_set() && !is_common(arg));
    let operands = own().filter(|arg| arg.is_positional() || arg.is_required_set()).map(|arg| {
        let text = spelling(arg);
        if arg.is_required_set() { format!(" {text}") } else { format!(" [{text}]") }
    });
    let usage = format!("quorate {}{}", path.join(" "), operands.collect::<String>());
    let aliases: Vec<_> = command.get_all_aliases().map(|alias| format!("`{alias}`")).collect();
    let aliases =
        if aliases.is_empty() { String::new() } else { format!(" (also {})", aliases.join(", ")) };
    let summary = format!("**`{usage}`**{aliases}: {}.", about(command));
    let notes = command.get_after_help().map(|notes| escaped(notes.to_string().trim_end()));
    if path == ["serve"] {
        let link = "Its flags are listed in the [settings reference](settings.md).";
        page.push_str(&format!("\n## serve\n\n{summary} {link}\n"));
    } else if parents.is_empty() {
        page.push_str(&format!("\n## {}\n\n{summary}\n", command.get_name()));
        page.extend(notes.map(|notes| format!("\n{notes}\n")));
        if own().next().is_some() || command.has_subcommands() {
            page.push_str(&format!("\n{}", list("", own())));
        }
    } else {
        page.push_str(&format!("- {summary}\n"));
        let lines = notes.iter().flat_map(|notes| notes.lines()).filter(|line| !line.is_empty());
        page.extend(lines.map(|line| format!("  {}\n", line.trim())));
        let arguments = without_repeats(page, &list("  ", own()));
        page.push_str(&arguments);
    }
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        section(page, &path, inner);
    }
}

fn page() -> String {
    let root = command();
    let mut page = format!("{INTRODUCTION}\n| Command | Purpose |\n|---|---|\n");
    for command in root.get_subcommands().filter(|it| !it.is_hide_set()) {
        page.push_str(&format!("| [`{0}`](#{0}) | {1} |\n", command.get_name(), about(command)));
    }
    page.push_str(
        "\n## Common options\n\nEvery command that contacts a server accepts these options, before or \
         after the command name.\n`backup restore` and `check` accept only `--json` and `--output`.\n\n",
    );
    let status = root.find_subcommand("status").unwrap();
    page.push_str(&list("", status.get_arguments().filter(|arg| is_common(arg))));
    page.push_str("\n## Other spellings\n\n| Spelling | Runs |\n|---|---|\n");
    for (spelling, command) in SHORTCUTS {
        // `backup restore` is the documented name of the hidden command `restore`.
        let [spelling, command] = [spelling, command].map(|words| match **words {
            ["restore"] => "backup restore".to_owned(),
            ["backup", "restore"] => "restore".to_owned(),
            _ => words.join(" "),
        });
        page.push_str(&format!("| `{spelling}` | `{command}` |\n"));
    }
    for command in root.get_subcommands().filter(|it| !it.is_hide_set()) {
        section(&mut page, &[], command);
    }
    page
}

#[test]
fn cli_reference_matches_command_definitions() {
    let expected = page();
    if std::env::var_os("QUORATE_UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, &expected).unwrap();
    }
    assert!(
        std::fs::read_to_string(PAGE).is_ok_and(|written| written == expected),
        "regenerate the page: QUORATE_UPDATE_DOCS=1 cargo test -p quorate-server cli_reference"
    );
}
