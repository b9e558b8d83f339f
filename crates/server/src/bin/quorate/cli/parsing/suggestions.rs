//! The tips that follow an unknown command or flag. clap suggests any name that shares enough
//! letters, such as `rm` for `promote`, so only plausible misspellings are kept.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};

/// The commands and flags that remove, interrupt or override something. A name is never suggested
/// if one of its hyphen-separated words is listed.
const DESTRUCTIVE: &str = "abort cancel del delete deregister disable discard drain emergency \
    finish force freeze join keep off overwrite pause promote prune recover reject remove replace \
    restore revert revoke rm rotate skip stop unbind undo unregister yes";

/// Returns the right command for a common wrong guess.
fn advice(command: &str, unknown: &str) -> Option<&'static str> {
    Some(match (command, unknown) {
        ("rollout" | "rollouts", "start" | "create" | "add" | "new" | "begin") => {
            "to start a rollout, run `quorate config publish NAME FILE --rollout [STRATEGY]`, or \
             `quorate apply -f DIRECTORY --rollout [STRATEGY]`"
        }
        ("rollout" | "rollouts", "revert" | "undo" | "rollback") => {
            "to undo a completed rollout, run `quorate config revert --rollout-id ID`; to roll back \
             an open one, run `quorate rollout abort ID`"
        }
        ("config" | "configs", "rollback") => {
            "to undo a change or return to an earlier version, run `quorate config revert`"
        }
        ("serve", "--port" | "-p" | "--listen" | "--bind" | "--host") => {
            "to set the address and port, pass `--http-listen 127.0.0.1:8848`"
        }
        ("events" | "event", _) => {
            "to list past events, run `quorate service events NAME --since 1h` or `quorate config \
             history`; to follow new ones, run `quorate watch`"
        }
        ("instance" | "instances", _) => {
            "to list instances, run `quorate service instances [NAME]`; to change them, see \
             `quorate service --help`"
        }
        ("agent-card" | "agent-cards", "promote" | "set-latest") => {
            "to promote a version, run `quorate agent-card publish FILE --overwrite --latest`"
        }
        ("promote", _) => {
            "to promote keys, run `quorate config promote NAME --from NAMESPACE --to NAMESPACE`; \
             see also `quorate rollout promote` and `quorate config gray promote`"
        }
        ("compare", _) | ("config" | "configs", "compare" | "cmp") => {
            "to compare configurations, run `quorate config diff NAME --from NAMESPACE --to NAMESPACE`"
        }
        ("copy" | "cp" | "clone", _) => {
            "to copy a configuration, run `quorate config copy NAME --from NAMESPACE --to NAMESPACE`"
        }
        _ => return None,
    })
}

/// Replaces the tips in the error that clap returned for `arguments`.
pub(in crate::cli) fn refine(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let command = arguments.get(1).and_then(|word| word.to_str()).unwrap_or_default();
    for (unknown, suggested) in [
        (ContextKind::InvalidSubcommand, ContextKind::SuggestedSubcommand),
        (ContextKind::InvalidArg, ContextKind::SuggestedArg),
    ] {
        let Some(unknown) = error.get(unknown).map(ToString::to_string) else { continue };
        let mut names = match error.remove(suggested) {
            Some(ContextValue::Strings(names)) => names,
            name => Vec::from_iter(name.as_ref().map(ToString::to_string)),
        };
        let had_flag = suggested == ContextKind::SuggestedArg && !names.is_empty();
        names.retain(|name| is_misspelling(&unknown, name) && !is_destructive(name));
        if let Some(tip) = advice(command, &unknown) {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        } else if !names.is_empty() {
            error.insert(suggested, ContextValue::Strings(names));
        } else if had_flag {
            // The usage line includes the suggested flag.
            error.remove(ContextKind::Usage);
        }
    }
    error
}

fn is_destructive(name: &str) -> bool {
    name.split('-').any(|word| DESTRUCTIVE.split(' ').any(|listed| listed == word))
}

/// Returns whether `typed` abbreviates `name`, omits words from its start or end, or differs by one
/// letter or two swapped letters.
fn is_misspelling(typed: &str, name: &str) -> bool {
    let typed = typed.trim_matches('-').to_lowercase().replace('_', "-");
    let name = name.trim_matches('-');
    let is_abbreviation = typed.len() >= 3 && name.starts_with(&typed);
    let is_part = format!("-{name}-").contains(&format!("-{typed}-"));
    // Short words with different first letters are unrelated, such as `set` and `get`.
    let is_comparable = name.len() >= 6 || typed.chars().next() == name.chars().next();
    is_abbreviation || is_part || is_comparable && strsim::osa_distance(&typed, name) <= 1
}

#[cfg(test)]
mod tests {
    use super::is_misspelling;

    #[test]
    fn misspelling_is_one_edit_or_a_part_of_the_name() {
        for (typed, name, expected) in [
            ("confgi", "config", true),
            ("--limt", "--limit", true),
            ("bublish", "publish", true),
            ("--Data_Dir", "--data-dir", true),
            ("pub", "publish", true),
            ("--election-min", "--raft-election-min", true),
            ("--lection", "--raft-election-min", false),
            ("set", "get", false),
            ("pablush", "publish", false),
        ] {
            assert_eq!(is_misspelling(typed, name), expected, "{typed} {name}");
        }
    }
}
