//! Arguments that several commands share.

use clap::{Arg, ArgAction, ArgMatches};

use super::access::Password;

pub(super) fn option(
    key: &'static str,
    flag: &'static str,
    name: &'static str,
    help: &'static str,
) -> Arg {
    Arg::new(key).long(flag).value_name(name).help(help)
}

pub(super) fn switch(key: &'static str, flag: &'static str, help: &'static str) -> Arg {
    Arg::new(key).long(flag).action(ArgAction::SetTrue).help(help)
}

/// Returns the flags that name a Nacos cluster and its credentials.
pub(super) fn other_cluster() -> [Arg; 3] {
    [
        option(
            "from",
            "from",
            "URL",
            "Nacos server URL, such as http://nacos:8848, with its context path if that is not /nacos; separate several servers with commas",
        ),
        option("user", "user", "NAME", "Nacos administrator to log in as").requires("from"),
        option(
            "password_file",
            "password-file",
            "FILE",
            "File with the Nacos user's password [default: prompt for it]",
        )
        .requires("user"),
    ]
}

/// Returns the Nacos user and the source of its password, if `--user` was given.
pub(super) fn login(flags: &ArgMatches) -> Option<(String, Password)> {
    let text = |key: &str| flags.get_one::<String>(key).cloned();
    let file = text("password_file").map(|file| Password::OfFile(file.into()));
    text("user").map(|name| (name, file.unwrap_or(Password::Asked)))
}
