//! Rewrites the arguments before parsing: moves common flags from before the command name to after
//! it, and translates command spellings that people know from etcdctl and consul.

use std::ffi::OsString;

use clap::{Args as _, Command};

use crate::cli::args::connection::ConnectionArgs;

/// Alternative spellings and the commands that they stand for.
pub(in crate::cli) const SHORTCUTS: &[(&[&str], &[&str])] = &[
    (&["snapshot", "save"], &["backup"]),
    (&["snapshot", "create"], &["backup"]),
    (&["snapshot", "restore"], &["restore"]),
    (&["snapshot", "status"], &["check"]),
    (&["snapshot", "inspect"], &["check"]),
    (&["backup", "save"], &["backup"]),
    (&["backup", "create"], &["backup"]),
    // A restore contacts no server, so it must not inherit the connection options of `backup`.
    (&["backup", "restore"], &["restore"]),
    (&["endpoint", "health"], &["health"]),
    (&["endpoint", "status"], &["status"]),
    (&["auth", "login"], &["login"]),
    (&["auth", "logout"], &["logout"]),
    (&["auth", "whoami"], &["whoami"]),
    (&["instance", "list"], &["service", "instances"]),
    (&["instance", "ls"], &["service", "instances"]),
    (&["instances", "list"], &["service", "instances"]),
    (&["instances", "ls"], &["service", "instances"]),
    (&["gray"], &["config", "gray"]),
];

/// Moves the common flags after the command name and replaces alternative command spellings, so
/// that clap can parse the arguments.
pub(in crate::cli) fn expand(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments = arguments.into_iter();
    let mut expanded: Vec<_> = arguments.next().into_iter().collect();
    let arguments: Vec<_> = arguments.collect();
    let (leading, rest) = split_flags(&arguments);
    let Some((first, rest)) = rest.split_first() else {
        // No command was given. Drop the flags, so that the help is shown.
        return expanded;
    };
    if ["help", "--help", "-h", "--version", "-V"].iter().any(|word| first == word) {
        expanded.extend([first].into_iter().chain(rest).cloned());
        return expanded;
    }
    let (between, after) = split_flags(rest);
    let shortcut = SHORTCUTS.iter().find_map(|(spelling, command)| match (spelling, after) {
        ([one], _) if first == one => Some((command, after)),
        ([one, two], [second, after @ ..]) if first == one && second == two => {
            Some((command, after))
        }
        _ => None,
    });
    match shortcut {
        Some((command, after)) => {
            expanded.extend(command.iter().map(OsString::from));
            expanded.extend([leading, between, after].concat());
        }
        None => {
            expanded.extend([std::slice::from_ref(first), leading, rest].concat());
            // Without a backup to restore from, the word is the name of the file to write.
            if first == "backup"
                && let [word, after @ ..] = skip_backup_flags(rest)
                && word == "restore"
                && skip_backup_flags(after).is_empty()
            {
                expanded.insert(expanded.len() - after.len() - 1, "--out".into());
            }
        }
    }
    expanded
}

/// Returns the arguments after the leading flags of `quorate backup FILE`.
fn skip_backup_flags(mut arguments: &[OsString]) -> &[OsString] {
    loop {
        arguments = match split_flags(arguments).1 {
            [flag, rest @ ..] if flag == "--stale" => rest,
            [flag, _, rest @ ..] if flag == "--encryption-key-file" => rest,
            [flag, rest @ ..] if flag.to_string_lossy().starts_with("--encryption-key-file=") => {
                rest
            }
            rest => return rest,
        };
    }
}

/// Splits `arguments` into the leading common flags (with their values) and the rest.
fn split_flags(arguments: &[OsString]) -> (&[OsString], &[OsString]) {
    let mut names =
        ["--output", "-o", "--namespace", "-n", "--group", "-g"].map(String::from).to_vec();
    for flag in ConnectionArgs::augment_args(Command::new("quorate")).get_arguments() {
        let aliases = flag.get_all_aliases().unwrap_or_default();
        names.extend(flag.get_long().into_iter().chain(aliases).map(|long| format!("--{long}")));
        names.extend(flag.get_short().map(|short| format!("-{short}")));
    }
    let mut count = 0;
    while let Some(word) = arguments.get(count).map(|word| word.to_string_lossy()) {
        // The value is attached, as in `--server=URL` or `-ojson`.
        let has_value = |name: &String| {
            word.strip_prefix(name.as_str())
                .is_some_and(|rest| name.len() == 2 || rest.starts_with('='))
        };
        if names.iter().any(|name| *name == word) {
            count += 2;
        } else if word == "--json" || names.iter().any(has_value) {
            count += 1;
        } else {
            break;
        }
    }
    arguments.split_at(count.min(arguments.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expand_moves_common_flags_and_translates_spellings() {
        for (line, expected) in [
            ("--server X config ls", "config --server X ls"),
            ("-s X -ojson --profile=p --json user ls", "user -s X -ojson --profile=p --json ls"),
            ("-n gray config get gray", "config -n gray get gray"),
            ("-n dev gray -g G list", "config gray -n dev -g G list"),
            ("--endpoints X snapshot -u me save f", "backup --endpoints X -u me f"),
            ("snapshot restore f --data-dir d", "restore f --data-dir d"),
            ("backup --out save", "backup --out save"),
            ("backup --stale restore -s X", "backup --stale --out restore -s X"),
            ("backup --stale -u restore", "backup --stale -u restore"),
            ("serve --data-dir d --peers p", "serve --data-dir d --peers p"),
            ("--server X help user", "help user"),
            ("--servers X status", "--servers X status"),
            ("status --server", "status --server"),
            ("--server", ""),
        ] {
            let words = |line: &str| -> Vec<OsString> {
                format!("quorate {line}").split_whitespace().map(Into::into).collect()
            };
            assert_eq!(expand(words(line)), words(expected), "{line}");
        }
    }
}
