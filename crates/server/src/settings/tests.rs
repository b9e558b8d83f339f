//! Tests of settings validation and its error messages.

mod certificates;
mod setting_names;

use std::path::Path;

use super::schema::SETTINGS;
use super::*;

/// Validates settings that are given as flags and their values.
fn settings(flags: &[(&str, &str)]) -> Result<Settings, SettingsErrors> {
    Settings::from_raw(gather(flags, &[], None))
}

fn gather(
    flags: &[(&str, &str)],
    environment: &[(&str, &str)],
    file: Option<&Path>,
) -> RawSettings {
    let find = |list: &[(&str, &str)], name: &str| {
        list.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
    };
    for (flag, _) in flags {
        assert!(SETTINGS.iter().any(|setting| setting.flag == *flag), "no flag {flag}");
    }
    RawSettings::collect(|setting| find(flags, setting.flag), |name| find(environment, name), file)
}

#[track_caller]
fn assert_errors(flags: &[(&str, &str)], expected: &[&str]) {
    let errors = settings(flags).map(|_| Vec::new()).unwrap_or_else(|SettingsErrors(lines)| lines);
    assert_eq!(errors, expected, "{flags:?}");
}

fn show(endpoints: &[&Endpoint]) -> String {
    let shown: Vec<_> = endpoints.iter().map(ToString::to_string).collect();
    shown.join(" ")
}

#[track_caller]
fn assert_addresses(flags: &[(&str, &str)], expected: &str) {
    let settings = settings(flags).expect("valid settings");
    let Settings { http_listen, grpc_listen, peer_listen, .. } = &settings;
    let Settings { advertise, advertise_http, advertise_grpc, .. } = &settings;
    let shown =
        show(&[http_listen, grpc_listen, peer_listen, advertise, advertise_http, advertise_grpc]);
    assert_eq!(shown, expected, "{flags:?}");
}

fn secret_file(content: &[u8]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    file
}

#[test]
fn defaults_describe_single_node_on_loopback() {
    let settings = settings(&[]).unwrap();
    assert!(!settings.join_only && settings.peers.is_empty() && settings.cluster_secret.is_none());
    assert!(!settings.is_exposed());
    assert_eq!(settings.limits.max_held_polls, None);
}

#[test]
fn flag_and_variable_derive_from_key() {
    for setting in SETTINGS {
        assert_eq!(setting.flag.replace('-', "_"), setting.key);
        assert_eq!(setting.env, format!("QUORATE_{}", setting.key.to_ascii_uppercase()));
    }
}

#[test]
fn every_setting_is_read() {
    let all: Vec<_> = SETTINGS.iter().map(|setting| (setting.flag, "?")).collect();
    let mut reader = SettingsReader::new(gather(&all, &[], None));
    let _config = Settings::read(&mut reader);
    assert_eq!(reader.raw.remaining(), Vec::<&str>::new());
    // `?` is invalid for every setting except the data directory and files that need not exist.
    let named = |flag: &str| {
        let start = format!("--{flag}: ");
        reader.errors.iter().filter(|line| line.starts_with(&start)).count()
    };
    let free = ["data_dir", "first_password_file", "other_cluster_secret_file"];
    for setting in SETTINGS {
        let expected = usize::from(!free.contains(&setting.key));
        assert_eq!(named(setting.flag), expected, "{}: {:?}", setting.key, reader.errors);
    }
}

#[test]
fn default_addresses_derive_from_http_listen() {
    assert_addresses(
        &[],
        "127.0.0.1:8848 127.0.0.1:9848 127.0.0.1:7848 127.0.0.1:7848 127.0.0.1:8848 127.0.0.1:9848",
    );
    assert_addresses(
        &[("http-listen", "[::1]:2000")],
        "[::1]:2000 [::1]:3000 [::1]:1000 [::1]:1000 [::1]:2000 [::1]:3000",
    );
    assert_addresses(
        &[("http-listen", "127.0.0.1:0")],
        "127.0.0.1:0 127.0.0.1:0 127.0.0.1:0 127.0.0.1:0 127.0.0.1:0 127.0.0.1:0",
    );
    assert_addresses(
        &[("http-listen", "0.0.0.0:8848"), ("peer-listen", "127.0.0.1:7848")],
        "0.0.0.0:8848 0.0.0.0:9848 127.0.0.1:7848 127.0.0.1:7848 127.0.0.1:8848 127.0.0.1:9848",
    );
    assert_addresses(
        &[
            ("advertise", "node-1"),
            ("advertise-http", "config.example:80"),
            ("advertise-grpc", "config.example"),
            ("grpc-listen", "127.0.0.1:1"),
        ],
        "127.0.0.1:8848 127.0.0.1:1 127.0.0.1:7848 node-1:7848 config.example:80 config.example:1",
    );
    let secret = secret_file(b"0123456789abcdef\r\n");
    let secret_path = secret.path().to_str().unwrap();
    assert_addresses(
        &[
            ("http-listen", "0.0.0.0:8848"),
            ("advertise", "Node-1"),
            ("peers", "node-1:7848,node-2:7848"),
            ("cluster-secret-file", secret_path),
        ],
        "0.0.0.0:8848 0.0.0.0:9848 0.0.0.0:7848 node-1:7848 node-1:8848 node-1:9848",
    );
}

#[test]
fn standalone_node_needs_only_http_listen() {
    let alone = |flags: &[(&str, &str)], expected: &str| {
        assert_addresses(flags, expected);
        let settings = settings(flags).unwrap();
        assert!(settings.is_standalone && settings.is_exposed(), "{flags:?}");
    };
    alone(
        &[("http-listen", "0.0.0.0:8848")],
        "0.0.0.0:8848 0.0.0.0:9848 127.0.0.1:7848 127.0.0.1:7848 127.0.0.1:8848 127.0.0.1:9848",
    );
    alone(
        &[("http-listen", "192.168.7.7:2000"), ("peers", ""), ("join-only", "false")],
        "192.168.7.7:2000 192.168.7.7:3000 127.0.0.1:1000 127.0.0.1:1000 192.168.7.7:2000 \
         192.168.7.7:3000",
    );
    // The advertised host name is reported to clients, but the peer port stays on loopback because
    // there is no cluster secret.
    alone(
        &[("http-listen", "[::]:8848"), ("advertise", "box")],
        "[::]:8848 [::]:9848 127.0.0.1:7848 box:7848 box:8848 box:9848",
    );
}

#[test]
fn exposed_peer_port_requires_advertise_and_secret() {
    let open = ("http-listen", "0.0.0.0:8848");
    let advertise = "--advertise: required when peer_listen is a wildcard address (0.0.0.0:7848); set it to \
         the HOST[:PORT] at which the other nodes reach this node";
    let secret = "--cluster-secret-file: required when peer_listen is not a loopback address \
         (0.0.0.0:7848); create a secret file, or set peer_listen to 127.0.0.1 for a single node";
    assert_errors(&[open, ("join-only", "true")], &[advertise, secret]);
    assert_errors(&[open, ("peers", "a:7848,b:7848"), ("advertise", "a")], &[secret]);
    assert_errors(&[open, ("peer-listen", "0.0.0.0:7848")], &[advertise, secret]);
    // With a cluster secret, other nodes may join later, so the peer port is exposed.
    let file = secret_file(b"0123456789abcdef");
    let with_secret = ("cluster-secret-file", file.path().to_str().unwrap());
    assert_errors(&[open, with_secret], &[advertise]);
    assert_addresses(
        &[("http-listen", "10.0.0.1:8848"), with_secret],
        "10.0.0.1:8848 10.0.0.1:9848 10.0.0.1:7848 10.0.0.1:7848 10.0.0.1:8848 10.0.0.1:9848",
    );
}

#[test]
fn listen_all_does_not_override_explicit_addresses() {
    let all = ("listen-all", "true");
    let open =
        "0.0.0.0:8848 0.0.0.0:9848 127.0.0.1:7848 127.0.0.1:7848 127.0.0.1:8848 127.0.0.1:9848";
    assert_addresses(&[all], open);
    assert_addresses(&[all, ("peers", "127.0.0.1:7848,127.0.0.1:17848")], open);
    for http in ["127.0.0.1:2000", "10.0.0.1:2000"] {
        let flags = [("http-listen", http)];
        let assert_addresses = |flags: &[(&str, &str)]| {
            let Settings { http_listen, grpc_listen, peer_listen, .. } = settings(flags).unwrap();
            [http_listen, grpc_listen, peer_listen]
        };
        assert_eq!(assert_addresses(&[all, flags[0]]), assert_addresses(&flags));
    }
}

#[test]
fn derived_ports_must_be_in_range() {
    assert_errors(
        &[("http-listen", "127.0.0.1:64536")],
        &["--grpc-listen: must be set, because the default port (http_listen port 64536 + \
             1000) is outside 1 to 65535"],
    );
    assert_errors(
        &[("http-listen", "127.0.0.1:1000")],
        &["--peer-listen: must be set, because the default port (http_listen port 1000 - 1000) \
             is outside 1 to 65535"],
    );
    assert_errors(&[("http-listen", "127.0.0.1:64535")], &[]);
    assert_errors(&[("http-listen", "127.0.0.1:1001")], &[]);
    assert_errors(&[("http-listen", "127.0.0.1:80"), ("peer-listen", "127.0.0.1:81")], &[]);
    assert_errors(
        &[("grpc-listen", "0.0.0.0:8848")],
        &["--grpc-listen: 0.0.0.0:8848 is already used by http_listen (127.0.0.1:8848)"],
    );
}

#[test]
fn dns_is_disabled_unless_configured() {
    let location = |flags: &[(&str, &str)]| settings(flags).unwrap().dns_listen;
    assert_eq!((location(&[]), location(&[("dns-listen", "none")])), (None, None));
    let given = location(&[("dns-listen", "127.0.0.1:53")]);
    assert_eq!(given.map(|given| given.to_string()).as_deref(), Some("127.0.0.1:53"));
    assert_errors(
        &[("dns-listen", "0.0.0.0:8848")],
        &["--dns-listen: 0.0.0.0:8848 is already used by http_listen (127.0.0.1:8848)"],
    );
    assert_errors(
        &[("dns-listen", "[::1]")],
        &["--dns-listen: \"[::1]\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, \
             [::1]:8848 or node-1:8848"],
    );
}

#[test]
fn peers_must_include_this_node() {
    assert_errors(&[("peers", "127.0.0.1:7848,a:7848,[::1]:7848,")], &[]);
    assert_errors(&[("peers", "")], &[]);
    assert_errors(&[("peers", "127.0.0.1:7848 , b:7848")], &[]);
    assert_errors(
        &[("peers", "a,b:7848,B:7848,0.0.0.0:7848,c:0")],
        &["--peers: \"a\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, [::1]:8848 \
             or node-1:8848; \"B:7848\" is listed twice; \"0.0.0.0:7848\" is not a reachable \
             address: use a specific host and a port other than 0; \"c:0\" is not a reachable \
             address: use a specific host and a port other than 0"],
    );
    assert_errors(
        &[("peers", "a:7848,b:7848")],
        &["--peers: this node's peer address 127.0.0.1:7848 is not in the list (a:7848,b:7848); \
           list each node with its peer port (default 7848), not its HTTP port, or set \
           --advertise to this node's entry"],
    );
    assert_errors(
        &[("peers", "a:7848,b:7848"), ("peer-listen", "127.0.0.1:0")],
        &["--peer-listen: port 0 cannot be used with peers, because the other nodes need a \
             fixed port"],
    );
    assert_errors(&[("peers", "a:7848"), ("join-only", "true")], &[]);
    assert_errors(&[("join-only", "true")], &[]);
    assert_errors(
        &[("join-only", "unlisted")],
        &["--join-only: unlisted requires peers; list the initial members there"],
    );
    assert_errors(
        &[("join-only", "never")],
        &["--join-only: \"never\": expected true, false or unlisted"],
    );
    for (peers, joins) in [("a:7848,127.0.0.1:7848", false), ("a:7848,b:7848", true)] {
        let settings = settings(&[("peers", peers), ("join-only", "unlisted")]).unwrap();
        assert_eq!(settings.join_only, joins, "{peers}");
    }
}

#[test]
fn wildcard_peer_listen_requires_advertise_and_secret() {
    let needs_secret = "--cluster-secret-file: required when peer_listen is not a loopback address \
         (0.0.0.0:7848); create a secret file, or set peer_listen to 127.0.0.1 for a single node";
    assert_errors(
        &[("peer-listen", "0.0.0.0:7848")],
        &[
            "--advertise: required when peer_listen is a wildcard address (0.0.0.0:7848); set it \
             to the HOST[:PORT] at which the other nodes reach this node",
            needs_secret,
        ],
    );
    assert_errors(&[("peer-listen", "0.0.0.0:7848"), ("advertise", "a")], &[needs_secret]);
    assert_errors(
        &[("advertise", "0.0.0.0:7848")],
        &["--advertise: \"0.0.0.0:7848\": a wildcard address cannot be advertised"],
    );
    let http =
        settings(&[("http-listen", "10.0.0.1:8848"), ("peer-listen", "[::1]:7848")]).unwrap();
    assert!(http.is_exposed());
}

#[test]
fn secret_file_needs_at_least_16_bytes() {
    let read = |content: &[u8]| {
        let file = secret_file(content);
        let path = file.path().to_str().unwrap().to_owned();
        let result = settings(&[("cluster-secret-file", &path)]);
        result
            .map(|settings| settings.cluster_secret.unwrap())
            .map_err(|errors| errors.to_string().replace(&path, "FILE"))
    };
    let secret = read(b"0123456789 abcdef\n\r\n").unwrap();
    assert_eq!(secret.header_text(), "3031323334353637383920616263646566");
    assert_eq!(format!("{secret:?}"), "ClusterSecret(..)");
    let short = "--cluster-secret-file: FILE has 15 bytes; at least 16 are required";
    assert_eq!(read(b"0123456789abcde\n").unwrap_err(), short);
    let empty = "--cluster-secret-file: FILE has 0 bytes; at least 16 are required";
    assert_eq!(read(b"\n").unwrap_err(), empty);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    let line = format!("--cluster-secret-file: {path} is not a file");
    assert_errors(&[("cluster-secret-file", path)], &[&line]);
    let absent = format!("{path}/absent");
    let line = format!("--cluster-secret-file: {absent}: No such file or directory (os error 2)");
    assert_errors(&[("cluster-secret-file", &absent)], &[&line]);
}

#[test]
fn data_dir_must_be_a_directory() {
    let file = secret_file(b"");
    let path = file.path().to_str().unwrap();
    let line = format!("--data-dir: {path:?} exists and is not a directory");
    assert_errors(&[("data-dir", path)], &[&line]);
    assert_errors(&[("data-dir", "")], &["--data-dir: the path is empty"]);
    assert_errors(&[("data-dir", "/")], &[]);
}

#[test]
fn out_of_range_values_are_rejected() {
    assert_errors(
        &[("max-keys-per-poll", "0")],
        &["--max-keys-per-poll: \"0\": expected an integer from 1 to 1000000"],
    );
    assert_errors(
        &[("raft-segment-bytes", "1KiB")],
        &["--raft-segment-bytes: \"1KiB\": expected a size from 64KiB to 1GiB, such as 512KiB \
             or 64MiB"],
    );
    assert_errors(
        &[("proposal-deadline", "2m")],
        &["--proposal-deadline: \"2m\": expected a duration from 100ms to 1m, with units \
             (ms, s, m, h or d)"],
    );
    assert_errors(&[("log-format", "xml")], &["--log-format: \"xml\": expected text or json"]);
    assert_errors(&[("log", "warn,quorate_raft=debug")], &[]);
    assert_errors(
        &[("log", "quorate_raft=loud")],
        &["--log: \"quorate_raft=loud\": expected error, warn, info, debug, trace or off, or \
             comma-separated target=level pairs"],
    );
    let settings = settings(&[("max-held-polls", "7"), ("snapshot-every-seconds", "3")]).unwrap();
    assert_eq!(settings.limits.max_held_polls, Some(7));
    assert_eq!(settings.raft.snapshot_every, Duration::from_secs(3));
}

#[test]
fn cross_setting_error_names_explicit_setting() {
    assert_errors(
        &[("raft-heartbeat", "400ms")],
        &["--raft-heartbeat: raft_election_min must be greater than raft_heartbeat"],
    );
    assert_errors(
        &[("raft-election-min", "1s"), ("raft-election-max", "1s")],
        &["--raft-election-max: raft_election_max must be greater than raft_election_min"],
    );
    assert_errors(
        &[("form-body-max-bytes", "512MiB")],
        &["--form-body-max-bytes: body_in_flight_max_bytes must be at least form_body_max_bytes"],
    );
    // The rules between settings are skipped when one of the values is invalid.
    assert_errors(
        &[("raft-heartbeat", "2s"), ("raft-election-min", "?"), ("raft-election-max", "9s")],
        &["--raft-election-min: \"?\": expected a duration from 20ms to 1m, with units \
             (ms, s, m, h or d)"],
    );
}

#[test]
fn context_path_and_trusted_proxies_are_validated() {
    for (text, expected) in
        [("/nacos", "/nacos"), ("nacos/", "/nacos"), ("/", ""), ("/a/b/", "/a/b")]
    {
        assert_eq!(settings(&[("context-path", text)]).unwrap().context_path, expected);
    }
    let proxies = settings(&[("trusted-proxies", "10.0.0.0/8, ::1,192.168.0.1")]).unwrap();
    let shown: Vec<_> = proxies.trusted_proxies.iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["10.0.0.0/8", "::1/128", "192.168.0.1/32"]);
    assert_errors(
        &[("context-path", "/a b")],
        &["--context-path: \"/a b\": expected a path of letters, digits and - _ . ~ /, such as \
             /nacos"],
    );
    assert_errors(
        &[("context-path", "/console/")],
        &["--context-path: \"/console/\": this path is reserved for the web console"],
    );
    assert_errors(
        &[("trusted-proxies", "10.0.0.0/33")],
        &["--trusted-proxies: \"10.0.0.0/33\": expected an IP address or a CIDR network, such \
             as 10.0.0.0/8"],
    );
}

#[test]
fn allowed_hosts_are_normalized_names() {
    assert!(settings(&[]).unwrap().allowed_hosts.is_empty());
    let parsed = settings(&[("allowed-hosts", "A.example., b.example")]).unwrap();
    assert_eq!(parsed.allowed_hosts, ["a.example", "b.example"]);
    for text in ["a.example:80", "http://a.example", "*.example"] {
        let errors = settings(&[("allowed-hosts", text)]).unwrap_err().to_string();
        assert!(errors.contains("without a scheme, port or wildcard"), "{errors}");
    }
}

#[test]
fn errors_of_all_sources_are_reported_together() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("q.toml");
    let shown = path.display().to_string();
    let file = "peers = [\"a:7848\", \"b\"]\nprot = 1\nraft_heartbeat = 1.5\nmax_held_polls = -1\n\
                join_only = true\n[limits]\nx = 1\n";
    std::fs::write(&path, file).unwrap();
    let settings =
        gather(&[("http-listen", "8848")], &[("QUORATE_LOG_FORMAT", "yaml")], Some(&path));
    let SettingsErrors(lines) = Settings::from_raw(settings).unwrap_err();
    let lines: Vec<_> = lines.iter().map(|line| line.replace(&shown, "q.toml")).collect();
    assert_eq!(
        lines,
        [
            "limits in q.toml: sections are not supported; remove the line [limits]",
            "prot in q.toml: unknown setting",
            "raft_heartbeat in q.toml: expected a string, an integer, a boolean or a list of strings",
            "--http-listen: \"8848\" has no host; expected HOST:PORT, such as 127.0.0.1:8848",
            "peers in q.toml: \"b\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, \
             [::1]:8848 or node-1:8848",
            "QUORATE_LOG_FORMAT: \"yaml\": expected text or json",
            "max_held_polls in q.toml: \"-1\": expected an integer from 0 to 10000000",
        ]
    );
}

#[test]
fn unreadable_file_does_not_hide_other_errors() {
    let file = secret_file(b"log = info\nhtpp_listen = \"a:1\"\npeers = a:7848\njoin_only = 2");
    let shown = file.path().display().to_string();
    let reported = |path: &Path, flags: &[(&str, &str)]| {
        let SettingsErrors(lines) =
            Settings::from_raw(gather(flags, &[], Some(path))).expect_err("invalid settings");
        lines.iter().map(|line| line.replace(&shown, "FILE")).collect::<Vec<String>>()
    };
    assert_eq!(
        reported(file.path(), &[("raft-heartbeat", "x")]),
        [
            "FILE, line 1: put the value in quotes: log = \"info\"",
            "FILE, line 3: put the value in quotes: peers = \"a:7848\"",
            "htpp_listen in FILE: unknown setting; did you mean http_listen?",
            "join_only in FILE: \"2\": expected true, false or unlisted",
            "--raft-heartbeat: \"x\": expected a duration from 10ms to 10s, with units \
             (ms, s, m, h or d)",
        ]
    );
    // The unreadable file may set the secret and the advertised address, so neither is reported as
    // missing.
    let open = [("peer-listen", "0.0.0.0:7848"), ("log-format", "xml")];
    let absent = "--config: cannot read /nowhere/q.toml: No such file or directory (os error 2)";
    let format = "--log-format: \"xml\": expected text or json";
    assert_eq!(reported(Path::new("/nowhere/q.toml"), &open), [absent, format]);
}
