//! Tests that the commands, flags, settings and environment variables of the last release exist.

use std::collections::BTreeSet;

use super::transcript::supported_releases;
use crate::harness::quorate;

#[tokio::test]
async fn commands_keep_released_flags_and_variables() {
    let mut lines = BTreeSet::new();
    for release in supported_releases() {
        let text = std::fs::read_to_string(release.join("flags.txt")).unwrap();
        assert!(text.contains("quorate serve: --"), "{text}");
        lines.extend(text.lines().map(str::to_owned));
    }
    let mut missing = Vec::new();
    for line in &lines {
        let (command, names) = line.split_once(": ").unwrap();
        let args: Vec<&str> = command.split(' ').skip(1).collect();
        let help = quorate(&[&args[..], &["--help"]].concat()).await.expect_success();
        let listed: BTreeSet<&str> = help.split([' ', '\n', ',', '[', ']', '=']).collect();
        for name in names.split(' ').filter(|name| !listed.contains(name)) {
            // A renamed flag remains as an alias, which the help does not show.
            let is_alias = name.starts_with('-') && {
                let parsed = quorate(&[&args[..], &[name, "--help"]].concat()).await;
                !parsed.stderr.contains("unexpected argument")
            };
            if !is_alias {
                missing.push(format!("{command}: {name}"));
            }
        }
    }
    assert!(missing.is_empty(), "released flags or variables are missing: {missing:#?}");
}
