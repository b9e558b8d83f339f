//! `quorate serve`, which has one flag for each setting.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use quorate::daemon;
use quorate::settings::Settings;
use quorate::settings::schema::{self, RawSettings, SETTINGS, Setting};

use crate::cli::args::connection::Environment;
use crate::terminal::exit_code::exit_with_error;

/// Settings that `-h` shows. `--help` shows all settings.
const COMMON_SETTINGS: [&str; 11] = [
    "data_dir",
    "http_listen",
    "listen_all",
    "peers",
    "advertise",
    "cluster_secret_file",
    "tls_certificate_file",
    "tls_key_file",
    "auth",
    "first_password_file",
    "log",
];
/// Line width of the long help. clap indents it by 10 columns, so the lines fit in 100.
const HELP_WIDTH: usize = 88;

/// The flags that were given to `quorate serve`. They are generated from the settings catalog, so
/// this type cannot use clap's derive macro.
#[derive(Debug, Clone)]
pub(in crate::cli) struct ServeArgs {
    config: Option<String>,
    /// The values by setting key.
    values: BTreeMap<&'static str, String>,
}

impl ServeArgs {
    /// Runs a node. The settings are validated here rather than by clap, so that all invalid values
    /// are reported together.
    pub(in crate::cli) fn run(self, environment: Environment<'_>) -> ExitCode {
        match Settings::from_raw(self.settings(environment)) {
            Ok(settings) => daemon::serve(settings).unwrap_or_else(|error| {
                exit_with_error(&format!("cannot start a thread: {error}"))
            }),
            Err(errors) => exit_with_error(&format!("invalid settings:\n{errors}")),
        }
    }

    /// Merges the flags with the environment and the settings file.
    pub(in crate::cli) fn settings(self, environment: Environment<'_>) -> RawSettings {
        let file = schema::file_path(self.config, environment);
        let flag = |setting: &Setting| self.values.get(setting.key).cloned();
        RawSettings::collect(flag, environment, file.as_deref())
    }
}

impl FromArgMatches for ServeArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let value = |key| matches.get_one::<String>(key).cloned();
        let values = SETTINGS.iter().filter_map(|it| Some((it.key, value(it.key)?))).collect();
        Ok(Self { config: value("config"), values })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for ServeArgs {
    fn augment_args(command: Command) -> Command {
        with_flags(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        with_flags(command)
    }
}

fn with_flags(command: Command) -> Command {
    let config = Arg::new("config")
        .long("config")
        .value_name("FILE")
        .help("Settings file (TOML) [env: QUORATE_CONFIG]");
    command
        .after_help("Run `quorate serve --help` to list all settings and their defaults.")
        .after_long_help(
            "Each setting is a flag (--data-dir), an environment variable (QUORATE_DATA_DIR) and a \
             key in the\nsettings file (data_dir), in that order of precedence.\n\n\
             SIZE is a number of bytes, optionally with the unit KiB, MiB or GiB.\n\
             DURATION is a number with the unit ms, s, m, h or d.\n\
             Port 0 selects a free port, which the node writes to DATA_DIR/ports.json.",
        )
        .arg(config)
        .args(SETTINGS.iter().map(flag))
}

fn flag(setting: &Setting) -> Arg {
    let Setting { section, key, flag, env, value, default, nacos, help: _ } = setting;
    let mut lines = setting.help_lines(HELP_WIDTH);
    lines.push(format!("[env: {env}] [default: {default}]"));
    if !nacos.is_empty() {
        lines.push(format!("[Nacos: {nacos}]"));
    }
    let argument = Arg::new(*key)
        .long(*flag)
        .allow_hyphen_values(false)
        .help_heading(section.heading())
        .hide_short_help(!COMMON_SETTINGS.contains(key))
        .help(setting.summary())
        .long_help(lines.join("\n"));
    if value.is_empty() {
        // A boolean flag alone means true. Its value requires `=`, so that the flag never consumes
        // the next argument.
        return argument
            .value_name("BOOL")
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true");
    }
    argument.value_name(*value).action(ArgAction::Set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_every_setting_with_its_variable_and_default() {
        let help = with_flags(Command::new("serve")).render_long_help().to_string();
        for setting in SETTINGS {
            assert!(help.contains(&format!("--{}", setting.flag)), "{}", setting.key);
            assert!(help.contains(&format!("[env: {}]", setting.env)), "{}", setting.key);
            assert!(help.contains(&format!("[default: {}]", setting.default)), "{}", setting.key);
        }
    }

    #[test]
    fn short_help_shows_only_common_settings_under_headings() {
        let help = with_flags(Command::new("serve")).render_help().to_string();
        let shown = help.lines().filter(|line| line.trim_start().starts_with("--"));
        assert_eq!(shown.count(), COMMON_SETTINGS.len() + 1, "{help}");
        assert!(help.contains("\nCluster:\n") && help.lines().count() <= 40, "{help}");
    }
}
