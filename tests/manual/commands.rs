//! Every `quorate` command in the documentation uses subcommands and flags that exist.

use std::process::Command;

use regex::Regex;

use crate::markdown::all_pages;

/// Returns the arguments of each `quorate` invocation in a line of shell code.
fn invocations(line: &str) -> Vec<Vec<String>> {
    let quoted = Regex::new(r#"'[^']*'|"[^"]*""#).unwrap();
    let line = quoted.replace_all(line, "VALUE");
    let invocation = Regex::new(r"(?:^|\| |\$\(|&& |sudo |=\S+ )quorate ([^|;&<>#)]*)").unwrap();
    // An unquoted variable can expand to any number of arguments, so it cannot be checked.
    let words = |text: &str| {
        text.split_whitespace().filter(|word| !word.starts_with('$')).map(str::to_owned).collect()
    };
    invocation.captures_iter(&line).map(|found| words(&found[1])).collect()
}

/// Returns the error for an unknown subcommand or flag. `--help` keeps the command from running.
fn usage_error(arguments: &[String]) -> Option<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let output = command.env_clear().args(arguments).arg("--help").output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).lines().next()?.to_owned();
    (error.contains("unexpected argument") || error.contains("unrecognized subcommand"))
        .then_some(error)
}

#[test]
fn documented_commands_exist() {
    let mut checked = 0;
    let mut errors = Vec::new();
    for page in all_pages() {
        // The synopses of the generated reference contain placeholders such as [OPTIONS].
        if page.path.ends_with("reference/cli.md") {
            continue;
        }
        for line in page.shell_lines() {
            for arguments in invocations(&line) {
                checked += 1;
                let error = usage_error(&arguments);
                errors
                    .extend(error.map(|error| format!("{}: {line}: {error}", page.path.display())));
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
    assert!(checked > 100, "found only {checked} commands");
}

#[test]
fn command_check_detects_unknown_flags_and_subcommands() {
    for line in ["quorate config get a --no-such-flag", "echo a | quorate config no-such-verb a"] {
        assert!(usage_error(&invocations(line)[0]).is_some(), "{line}");
    }
}
