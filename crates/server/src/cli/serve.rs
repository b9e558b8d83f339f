//! Flags of `quorate serve`, one for each setting.

use clap::{Arg, ArgAction, Command};

use crate::config::settings::{SETTINGS, Setting};

pub(super) fn command() -> Command {
    let config = Arg::new("config")
        .long("config")
        .value_name("FILE")
        .help("TOML file of settings, under their keys [env: QUORATE_CONFIG] [default: none]");
    Command::new("serve")
        .about("Runs a node")
        .after_help(
            "Each setting is a flag, an environment variable and a key of the file (its flag \
             with _ for -); a flag wins over the environment, the environment over the file.\n\
             SIZE: a number of bytes, or with B, KiB, MiB, GiB. DURATION: a number with ms, s, \
             m, h.",
        )
        .arg(config)
        .args(SETTINGS.iter().map(flag))
}

fn flag(setting: &Setting) -> Arg {
    let Setting { key, flag, env, value, default, help } = setting;
    let argument = Arg::new(*key)
        .long(*flag)
        .aliases(setting.former_flag())
        .allow_hyphen_values(false)
        .help(format!("{help} [env: {env}] [default: {default}]"));
    if value.is_empty() {
        // `--switch` alone means true; a value needs `=`, so that it swallows no other word.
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
        let help = command().render_long_help().to_string();
        for setting in SETTINGS {
            assert!(help.contains(&format!("--{}", setting.flag)), "{}", setting.key);
            assert!(help.contains(&format!("[env: {}]", setting.env)), "{}", setting.key);
            assert!(help.contains(&format!("[default: {}]", setting.default)), "{}", setting.key);
        }
    }
}
