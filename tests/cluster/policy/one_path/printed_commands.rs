//! A printed undo can be pasted: it reaches the same cluster and configs, and has no credential.

use serde_json::json;

use super::commands::Command;
use super::fixture::{Case, INITIAL, Site, check_all, pairs};
use crate::auth::fixture::PASSWORD;
use crate::harness::{Cluster, Options};
use crate::policy::caller::{Caller, ok};

const URL_PASSWORD: &str = "password-in-url";

/// A way to name the cluster and to authenticate. The default profile names another cluster.
#[derive(Clone, Copy, Debug)]
struct Connection {
    /// Variables that are set for the command only, and not when the undo is pasted.
    variables: &'static str,
    flags: &'static str,
    /// Whether `QUORATE_TOKEN` is exported for both commands.
    exports_token: bool,
}

const PROFILE: Connection =
    Connection { variables: "", flags: "--profile eu", exports_token: false };
const SERVER: Connection =
    Connection { variables: "", flags: "--server $URL", exports_token: true };
const OTHER_CONNECTIONS: [Connection; 9] = [
    Connection { variables: "QUORATE_PROFILE=eu", flags: "", ..PROFILE },
    Connection { variables: "QUORATE_SERVER=$URL", flags: "", ..SERVER },
    Connection { flags: "--profile \"Dana's cluster\"", ..PROFILE },
    Connection { flags: "--profile=-eu", ..PROFILE },
    // This profile selects a namespace other than that of the change.
    Connection { flags: "--profile staging", ..PROFILE },
    Connection { flags: "--server $URL --token-file 'my secrets/token'", ..PROFILE },
    Connection { flags: "--server $URL --data-dir 'my node'", ..PROFILE },
    Connection { flags: "--server $URL --username dana", ..PROFILE },
    Connection { flags: "--server $URL_WITH_PASSWORD", ..SERVER },
];

/// The ID prefix of a namespace, and a group.
const PLAIN_NAMES: (&str, &str) = ("case", "G");
const OPTION_LIKE_NAMES: [(&str, &str); 2] = [("-case", "G"), ("case", "-G")];

#[tokio::test]
async fn pasted_undo_restores_same_cluster_without_credentials() {
    let site = Site::start().await;
    let default = Cluster::start_standalone(&Options::default()).await;
    let default_url = format!("http://{}", default.client(0).address());

    let mut cases = pairs(&pairs(&Command::ALL, &[PROFILE, SERVER]), &[PLAIN_NAMES]);
    let some = [Command::Publish, Command::Replace];
    cases.extend(pairs(&pairs(&some, &OTHER_CONNECTIONS), &[PLAIN_NAMES]));
    // The target of `promote` and `copy` is an argument, which cannot start with a hyphen.
    let mut with_flags = Command::ALL.to_vec();
    with_flags.retain(|command| !matches!(command, Command::Promote | Command::Copy));
    cases.extend(pairs(&pairs(&with_flags, &[PROFILE]), &OPTION_LIKE_NAMES));
    check_all(cases, async |((command, connection), (prefix, group))| {
        let case = site.case_in(prefix, group).await;
        command.prepare(&case).await;
        write_files(&case, &default_url);
        check_undo(&case, command, connection).await;
    })
    .await;

    check_change_in_two_namespaces(&site, &default_url).await;
    let history = Caller::new(default.client(0), "").get("/quorate/v1/history").await;
    assert_eq!(ok(&history)["records"], json!([]), "the default cluster has changed");
}

fn write_files(case: &Case<'_>, default_url: &str) {
    let token = &case.site.developer;
    let target = format!("server = '{}'\ntoken = '{token}'", case.site.url());
    let profiles = format!(
        "[default]\nserver = '{default_url}'\n[eu]\n{target}\n[-eu]\n{target}\n\
         [\"Dana's cluster\"]\n{target}\n[staging]\n{target}\nnamespace = 'staging'\n"
    );
    case.write_file("quorate/profiles.toml", &profiles);
    case.write_file("my secrets/token", token);
    case.write_file("password", PASSWORD);
    let data_dir = case.site.auth.cluster.nodes()[0].data_dir();
    std::os::unix::fs::symlink(data_dir, case.directory.path().join("my node")).unwrap();
}

async fn check_undo(case: &Case<'_>, command: Command, connection: Connection) {
    let line = command.line();
    let Connection { variables, flags, exports_token } = connection;
    let token = &case.site.developer;
    let url = case.site.url();
    let mut shell = case.shell();
    let with_password = url.replace("://", &format!("://dana:{URL_PASSWORD}@"));
    shell.variables.extend([("URL", url), ("URL_WITH_PASSWORD", with_password)]);
    shell.variables.extend(exports_token.then(|| ("QUORATE_TOKEN", token.clone())));

    // With `--username`, both commands prompt for the password.
    let run = shell.run_on_terminal(&format!("{variables} {line} {flags} < password")).await;
    case.assert_contents(command.result(), run.assert_succeeds()).await;
    let undone = shell.run(&format!("{} < password", run.undo())).await;
    case.assert_contents(INITIAL, undone.assert_succeeds()).await;

    let operator_key = case.directory.path().join("my node/operator.key");
    let operator_key = std::fs::read_to_string(operator_key).unwrap();
    for secret in [token, PASSWORD, URL_PASSWORD, operator_key.trim()] {
        run.assert_omits(secret);
        undone.assert_omits(secret);
    }
}

/// The namespace of the profile or the environment must not limit the undo to a part of the change.
async fn check_change_in_two_namespaces(site: &Site, default_url: &str) {
    for setting in ["QUORATE_PROFILE=staging", "QUORATE_PROFILE=eu QUORATE_NAMESPACE=$NS"] {
        let first = site.case().await;
        let second = site.case().await;
        write_files(&first, default_url);
        let names = format!("{0}/G/acl.yaml {0}/G/app.yaml", second.namespace());
        let shell = first.shell();
        let delete = format!("quorate config delete $NS/G/acl.yaml $NS/G/app.yaml {names}");
        let run = shell.run(&format!("export {setting}; {delete}")).await;
        for case in [&first, &second] {
            case.assert_contents(Command::Delete.result(), run.assert_succeeds()).await;
        }
        let undone = shell.run(&format!("export {setting}; {}", run.undo())).await;
        for case in [&first, &second] {
            case.assert_contents(INITIAL, undone.assert_succeeds()).await;
        }
    }
}
