//! Generates `docs/reference/settings.md` and `deploy/quorate.toml`, and checks that both are
//! current. Set `QUORATE_UPDATE_DOCS=1` to rewrite them.

use std::path::Path;

use super::{RawSettings, SETTINGS, Setting};
use crate::settings::Settings;

const REFERENCE_HEADER: &str = "\
# Settings

<!-- Generated from crates/server/src/settings/schema/catalog.rs. Do not edit. -->

These are the settings of `quorate serve`. You can set each one in three ways, listed from highest to lowest precedence:

| Source | Example |
|---|---|
| Flag | `--data-dir /var/lib/quorate` |
| Environment variable | `QUORATE_DATA_DIR=/var/lib/quorate` |
| TOML file, passed with `--config FILE` or `QUORATE_CONFIG` | `data_dir = \"/var/lib/quorate\"` |

[deploy/quorate.toml](../../deploy/quorate.toml) is a template for the file. Quorate validates all settings before it
opens a port. Restart a node to apply a change, unless the description says that a file is reloaded.

- **Sizes** are in bytes, or have the unit `KiB`, `MiB` or `GiB`.
- **Durations** are in seconds, or have the unit `ms`, `s`, `m`, `h` or `d`.
- **Addresses** have an IPv4 address, an IPv6 address in brackets, or a host name. Port 0 selects a free port, which
  the node writes to `ports.json` in the data directory.
- **Booleans** need `=` when you pass a value to the flag: `--param-check=false`.
- **Paths** are relative to the working directory.

The last column names the closest Nacos property. Its unit and format can differ.
";

const TEMPLATE_HEADER: &str = "\
# Settings of a Quorate node. Usage: quorate serve --config quorate.toml
#
# Each setting is also a flag (--data-dir) and an environment variable (QUORATE_DATA_DIR). Flags
# override the environment, which overrides this file. Unknown keys and invalid values stop the
# node at startup. Restart the node to apply a change.
#
# Sizes are in bytes, or strings such as \"64MiB\". Durations are in seconds, or strings such as
# \"100ms\", \"5s\" or \"7d\". Paths are relative to the working directory.
# Each line below shows the default value, unless its comment states another default.
";

/// Example values for the settings whose default is absent or derived.
const EXAMPLES: &[(&str, &str)] = &[
    ("encryption_key_file", "/etc/quorate/encryption-keys"),
    ("backup_url", "s3://backups/quorate"),
    ("backup_s3_endpoint", "https://s3.eu-west-1.amazonaws.com"),
    ("backup_s3_credentials_file", "/run/secrets/quorate-s3"),
    ("backup_s3_web_identity_token_file", "/run/secrets/quorate-s3-token"),
    ("backup_s3_role_arn", "arn:aws:iam::123456789012:role/quorate-backup"),
    ("backup_s3_sts_endpoint", "https://sts.eu-west-1.amazonaws.com"),
    ("backup_s3_server_side_encryption", "aws:kms"),
    ("backup_s3_kms_key_id", "alias/quorate-backup"),
    ("backup_s3_path_style", "false"),
    ("backup_s3_profile", "backup"),
    ("backup_s3_region", "eu-west-1"),
    ("backup_s3_ca_file", "/etc/quorate/s3-ca.pem"),
    ("grpc_listen", "127.0.0.1:9848"),
    ("dns_listen", "127.0.0.1:8600"),
    ("mcp_registry_listen", "127.0.0.1:9080"),
    ("mcp_registry_namespaces", "public"),
    ("advertise_http", "node-1:8848"),
    ("advertise_grpc", "node-1:9848"),
    ("trusted_proxies", "10.0.0.0/8,192.168.1.7"),
    ("allowed_hosts", "nacos.example.com"),
    ("peers", "node-1:7848,node-2:7848,node-3:7848"),
    ("peer_listen", "0.0.0.0:7848"),
    ("advertise", "node-1:7848"),
    ("cluster_secret_file", "/run/secrets/quorate-cluster"),
    ("other_cluster_secret_file", "/run/secrets/quorate-cluster-other"),
    ("tls", "optional"),
    ("tls_certificate_file", "/run/secrets/quorate.pem"),
    ("tls_key_file", "/run/secrets/quorate.key"),
    ("tls_client_ca_file", "/run/secrets/clients.pem"),
    ("peer_certificate_file", "/etc/quorate/peer.pem"),
    ("peer_key_file", "/etc/quorate/peer.key"),
    ("peer_ca_file", "/etc/quorate/peer-ca.pem"),
    ("peer_tls", "required"),
    ("auth", "enforce"),
    ("first_password_file", "/run/secrets/quorate-first-password"),
    ("token_key_file", "/run/secrets/nacos-token-key"),
    ("issuer_ca_file", "/etc/quorate/issuers.pem"),
    ("issuer_secret_file", "/run/secrets/issuers"),
    ("ldap_url", "ldaps://ldap.example.org"),
    ("ldap_base", "dc=example,dc=org"),
    ("ldap_user_attribute", "uid"),
    ("ldap_group_base", "ou=groups,dc=example,dc=org"),
    ("ldap_bind", "cn=reader,dc=example,dc=org"),
    ("ldap_password_file", "/run/secrets/ldap-password"),
    ("probe_networks", "10.0.0.0/8,192.168.0.0/16"),
    ("outbound_networks", "10.0.0.0/8,192.168.0.0/16"),
];

fn example(setting: &Setting) -> Option<&'static str> {
    EXAMPLES.iter().find(|(key, _)| *key == setting.key).map(|(_, value)| *value)
}

/// Renders each section with its heading, followed by its settings.
fn render(header: &str, heading: fn(&str) -> String, entry: fn(&Setting) -> String) -> String {
    let mut text = header.to_owned();
    for section in SETTINGS.chunk_by(|a, b| a.section == b.section) {
        text += &heading(section[0].section.heading());
        text.extend(section.iter().map(entry));
    }
    text
}

fn reference() -> String {
    let heading = |heading: &str| {
        format!(
            "\n## {heading}\n\n| Setting | Default | Description | Nacos property |\n|---|---|---|---|\n"
        )
    };
    render(REFERENCE_HEADER, heading, |setting| {
        let Setting { key, default, help, nacos, .. } = setting;
        let quote = if example(setting).is_some() { "" } else { "`" };
        let nacos = if nacos.is_empty() { String::new() } else { format!("`{nacos}`") };
        format!("| `{key}` | {quote}{default}{quote} | {help} | {nacos} |\n")
    })
}

fn template() -> String {
    let entry = |setting: &Setting| {
        let mut lines = setting.help_lines(98);
        lines.extend(example(setting).map(|_| format!("Default: {}.", setting.default)));
        let value = example(setting).unwrap_or(setting.default);
        let is_bare = value.parse::<u64>().is_ok() || value.parse::<bool>().is_ok();
        let quote = if is_bare { "" } else { "\"" };
        format!("\n# {}\n#{} = {quote}{value}{quote}\n", lines.join("\n# "), setting.key)
    };
    render(TEMPLATE_HEADER, |heading| format!("\n## {heading}\n"), entry)
}

fn assert_current(path: &str, expected: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    if std::env::var_os("QUORATE_UPDATE_DOCS").is_some() {
        std::fs::write(&file, expected).unwrap();
    }
    let is_current = std::fs::read_to_string(file).is_ok_and(|text| text == expected);
    assert!(is_current, "{path} is outdated; run this test with QUORATE_UPDATE_DOCS=1");
}

#[test]
fn settings_reference_is_current() {
    assert_current("docs/reference/settings.md", &reference());
}

#[test]
fn settings_template_is_current() {
    assert_current("deploy/quorate.toml", &template());
}

#[test]
fn documented_defaults_equal_the_real_defaults() {
    let validated = |use_defaults: bool| {
        let default = |setting: &Setting| {
            (use_defaults && example(setting).is_none() && !setting.key.starts_with("ldap_"))
                .then(|| setting.default.to_owned())
        };
        let mut config = Settings::from_raw(RawSettings::collect(default, |_| None, None)).unwrap();
        config.names = crate::settings::SettingNames::default();
        format!("{config:?}")
    };
    assert_eq!(validated(true), validated(false));
}
