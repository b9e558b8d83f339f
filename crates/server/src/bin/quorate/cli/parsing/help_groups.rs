//! Lists the commands under headings in `quorate --help`. clap has headings only for arguments.

use clap::Command;

const GROUPS: &[(&str, &[&str])] = &[
    (
        "Configurations and services",
        &["config", "apply", "rollout", "service", "client", "namespace"],
    ),
    ("AI registry", &["mcp", "agent-card"]),
    ("Events", &["watch", "webhook", "endpoint"]),
    (
        "Nodes and clusters",
        &["init", "serve", "doctor", "status", "health", "cluster", "init-secrets", "kubernetes"],
    ),
    ("Data protection", &["backup", "check", "encryption"]),
    ("Access control", &["auth", "access", "user", "role", "token", "issuer", "audit"]),
    ("Migration from Nacos", &["migrate"]),
    ("Command line", &["login", "logout", "whoami", "completion", "version", "help"]),
];

/// Replaces the flat list of commands in the help of `root`.
pub(in crate::cli) fn apply(root: Command) -> Command {
    // clap adds its `help` command only when it starts parsing.
    let help = Command::new("help").about("Print the help of a command");
    let header = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let width = root.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or_default();
    let line = |name: &&str| {
        let command = root.get_subcommands().chain([&help]).find(|it| it.get_name() == *name)?;
        let about = command.get_about()?;
        let aliases: String =
            command.get_visible_aliases().flat_map(|alias| [" [alias: ", alias, "]"]).collect();
        Some(format!("  {literal}{name:width$}{literal:#}  {about}{aliases}\n"))
    };
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template.push_str(&format!("\n{header}{heading}:{header:#}\n"));
        template.extend(names.iter().filter_map(line));
    }
    template.push_str(&format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}"));
    root.help_template(template)
}
