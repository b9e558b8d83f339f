//! Tests of settings validation and its error messages.

mod certificates;
mod named;

use super::settings::SETTINGS;
use super::*;

/// Validates settings that are given as flags and their values.
fn config(flags: &[(&str, &str)]) -> Result<Config, Mistakes> {
    Config::from_settings(gather(flags, &[], None))
}

fn gather(flags: &[(&str, &str)], environment: &[(&str, &str)], file: Option<&Path>) -> Settings {
    let find = |list: &[(&str, &str)], name: &str| {
        list.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
    };
    for (flag, _) in flags {
        assert!(SETTINGS.iter().any(|setting| setting.flag == *flag), "no flag {flag}");
    }
    Settings::gather(|setting| find(flags, setting.flag), |name| find(environment, name), file)
}

#[track_caller]
fn refused(flags: &[(&str, &str)], expected: &[&str]) {
    let mistakes = config(flags).map(|_| Vec::new()).unwrap_or_else(|Mistakes(lines)| lines);
    assert_eq!(mistakes, expected, "{flags:?}");
}

fn show(endpoints: &[&Endpoint]) -> String {
    let shown: Vec<_> = endpoints.iter().map(ToString::to_string).collect();
    shown.join(" ")
}

#[track_caller]
fn places(flags: &[(&str, &str)], expected: &str) {
    let config = config(flags).expect("valid settings");
    let Config { http_listen, grpc_listen, peer_listen, .. } = &config;
    let Config { advertise, advertise_http, advertise_grpc, .. } = &config;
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
fn defaults_are_those_that_the_list_names() {
    let config = config(&[]).unwrap();
    let written = |key| SETTINGS.iter().find(|setting| setting.key == key).unwrap().default;
    let size = |key| quantity::size_bytes(written(key), &(0..=u64::MAX)).unwrap();
    let time = |key| quantity::duration(written(key), &(Duration::ZERO..=Duration::MAX)).unwrap();
    assert_eq!(config.data_dir.to_str(), Some(written("data_dir")));
    assert_eq!(config.http_listen.to_string(), written("http_listen"));
    assert_eq!((config.log.as_str(), config.log_format), (written("log"), LogFormat::Text));
    assert_eq!(written("log_format"), "text");
    assert_eq!(config.auto_replace.to_string(), written("auto_replace"));
    assert_eq!(config.auto_replace_after, time("auto_replace_after"));
    assert_eq!(config.history.keep, time("history_keep"));
    assert_eq!(config.history.versions.to_string(), written("history_versions"));
    assert!(!config.join_only && config.peers.is_empty() && config.cluster_secret.is_none());
    assert!(!config.clients_beyond_loopback());
    assert_eq!((config.limits.max_held_polls, written("max_held_polls")), (None, "0"));
    assert_eq!(config.limits.max_keys_per_poll.to_string(), written("max_keys_per_poll"));
    let bytes = |count: usize| u64::try_from(count).unwrap();
    assert_eq!(bytes(config.limits.form_body_max_bytes), size("form_body_max_bytes"));
    assert_eq!(bytes(config.limits.body_in_flight_max_bytes), size("body_in_flight_max_bytes"));
    assert_eq!(config.limits.proposal_deadline, time("proposal_deadline"));
    assert_eq!(config.limits.poll_hold_min, time("poll_hold_min"));
    let old = (config.limits.compatibility_console, config.limits.compatibility_admin);
    assert_eq!(old, (true, true));
    assert_eq!(
        (written("compatibility_console"), written("compatibility_admin")),
        ("true", "true")
    );
    assert_eq!(config.raft.heartbeat, time("raft_heartbeat"));
    assert_eq!(config.raft.election_min, time("raft_election_min"));
    assert_eq!(config.raft.election_max, time("raft_election_max"));
    assert_eq!(config.raft.snapshot_every_bytes, size("snapshot_every_bytes"));
    assert_eq!(config.raft.snapshot_every, time("snapshot_every_seconds"));
    assert_eq!(config.raft.log_keep_bytes, size("raft_log_keep_bytes"));
    assert_eq!(config.raft.segment_bytes, size("raft_segment_bytes"));
}

#[test]
fn the_three_names_of_a_setting_belong_together() {
    for setting in SETTINGS {
        assert_eq!(setting.flag.replace('-', "_"), setting.key);
        assert_eq!(setting.env, format!("QUORATE_{}", setting.key.to_ascii_uppercase()));
    }
}

#[test]
fn every_setting_is_read() {
    let all: Vec<_> = SETTINGS.iter().map(|setting| (setting.flag, "?")).collect();
    let mut reader = Reader::new(gather(&all, &[], None));
    let _config = Config::read(&mut reader);
    assert_eq!(reader.settings.left(), Vec::<&str>::new());
    // `?` is invalid for every setting except the data directory and files that need not exist.
    let named = |flag: &str| {
        let start = format!("--{flag}: ");
        reader.mistakes.iter().filter(|line| line.starts_with(&start)).count()
    };
    let free = ["data_dir", "first_password_file", "other_cluster_secret_file"];
    for setting in SETTINGS {
        let expected = usize::from(!free.contains(&setting.key));
        assert_eq!(named(setting.flag), expected, "{}: {:?}", setting.key, reader.mistakes);
    }
}

#[test]
fn addresses_follow_from_one_another() {
    places(
        &[],
        "127.0.0.1:8848 127.0.0.1:9848 127.0.0.1:7848 127.0.0.1:7848 127.0.0.1:8848 127.0.0.1:9848",
    );
    places(
        &[("http-listen", "[::1]:2000")],
        "[::1]:2000 [::1]:3000 [::1]:1000 [::1]:1000 [::1]:2000 [::1]:3000",
    );
    places(
        &[("http-listen", "127.0.0.1:0")],
        "127.0.0.1:0 127.0.0.1:0 127.0.0.1:0 127.0.0.1:0 127.0.0.1:0 127.0.0.1:0",
    );
    places(
        &[("http-listen", "0.0.0.0:8848"), ("peer-listen", "127.0.0.1:7848")],
        "0.0.0.0:8848 0.0.0.0:9848 127.0.0.1:7848 127.0.0.1:7848 127.0.0.1:8848 127.0.0.1:9848",
    );
    places(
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
    places(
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
fn a_node_alone_needs_no_more_than_where_its_clients_are() {
    let alone = |flags: &[(&str, &str)], expected: &str| {
        places(flags, expected);
        let config = config(flags).unwrap();
        assert!(config.is_alone && config.clients_beyond_loopback(), "{flags:?}");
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
    // Clients get the advertised name. Other nodes can use it once a cluster secret is set.
    alone(
        &[("http-listen", "[::]:8848"), ("advertise", "box")],
        "[::]:8848 [::]:9848 127.0.0.1:7848 box:7848 box:8848 box:9848",
    );
}

#[test]
fn a_node_that_others_are_to_reach_says_what_that_needs() {
    let open = ("http-listen", "0.0.0.0:8848");
    let advertise = "--advertise: required when peer_listen is a wildcard address (0.0.0.0:7848); set it to \
         the HOST[:PORT] at which the other nodes reach this node";
    let secret = "--cluster-secret-file: required when peer_listen is not a loopback address \
         (0.0.0.0:7848); create a secret file, or set peer_listen to 127.0.0.1 for a single node";
    refused(&[open, ("join-only", "true")], &[advertise, secret]);
    refused(&[open, ("peers", "a:7848,b:7848"), ("advertise", "a")], &[secret]);
    refused(&[open, ("peer-listen", "0.0.0.0:7848")], &[advertise, secret]);
    // With a cluster secret, other nodes may join later, so the peer port is exposed.
    let file = secret_file(b"0123456789abcdef");
    let with_secret = ("cluster-secret-file", file.path().to_str().unwrap());
    refused(&[open, with_secret], &[advertise]);
    places(
        &[("http-listen", "10.0.0.1:8848"), with_secret],
        "10.0.0.1:8848 10.0.0.1:9848 10.0.0.1:7848 10.0.0.1:7848 10.0.0.1:8848 10.0.0.1:9848",
    );
}

#[test]
fn the_image_lets_clients_in_and_changes_nothing_that_was_set() {
    let all = ("listen-all", "true");
    let open =
        "0.0.0.0:8848 0.0.0.0:9848 127.0.0.1:7848 127.0.0.1:7848 127.0.0.1:8848 127.0.0.1:9848";
    places(&[all], open);
    places(&[all, ("peers", "127.0.0.1:7848,127.0.0.1:17848")], open);
    for http in ["127.0.0.1:2000", "10.0.0.1:2000"] {
        let flags = [("http-listen", http)];
        let places = |flags: &[(&str, &str)]| {
            let Config { http_listen, grpc_listen, peer_listen, .. } = config(flags).unwrap();
            [http_listen, grpc_listen, peer_listen]
        };
        assert_eq!(places(&[all, flags[0]]), places(&flags));
    }
}

#[test]
fn derived_ports_must_be_ports() {
    refused(
        &[("http-listen", "127.0.0.1:64536")],
        &["--grpc-listen: must be set, because the default port (http_listen port 64536 + \
             1000) is outside 1 to 65535"],
    );
    refused(
        &[("http-listen", "127.0.0.1:1000")],
        &["--peer-listen: must be set, because the default port (http_listen port 1000 - 1000) \
             is outside 1 to 65535"],
    );
    refused(&[("http-listen", "127.0.0.1:64535")], &[]);
    refused(&[("http-listen", "127.0.0.1:1001")], &[]);
    refused(&[("http-listen", "127.0.0.1:80"), ("peer-listen", "127.0.0.1:81")], &[]);
    refused(
        &[("grpc-listen", "0.0.0.0:8848")],
        &["--grpc-listen: 0.0.0.0:8848 is already used by http_listen (127.0.0.1:8848)"],
    );
}

#[test]
fn dns_is_served_where_somebody_says_so() {
    let place = |flags: &[(&str, &str)]| config(flags).unwrap().dns_listen;
    assert_eq!((place(&[]), place(&[("dns-listen", "none")])), (None, None));
    let given = place(&[("dns-listen", "127.0.0.1:53")]);
    assert_eq!(given.map(|given| given.to_string()).as_deref(), Some("127.0.0.1:53"));
    refused(
        &[("dns-listen", "0.0.0.0:8848")],
        &["--dns-listen: 0.0.0.0:8848 is already used by http_listen (127.0.0.1:8848)"],
    );
    refused(
        &[("dns-listen", "[::1]")],
        &["--dns-listen: \"[::1]\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, \
             [::1]:8848 or node-1:8848"],
    );
}

#[test]
fn peers_are_a_list_that_holds_this_node() {
    refused(&[("peers", "127.0.0.1:7848,a:7848,[::1]:7848,")], &[]);
    refused(&[("peers", "")], &[]);
    refused(&[("peers", "127.0.0.1:7848 , b:7848")], &[]);
    refused(
        &[("peers", "a,b:7848,B:7848,0.0.0.0:7848,c:0")],
        &["--peers: \"a\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, [::1]:8848 \
             or node-1:8848; \"B:7848\" is listed twice; \"0.0.0.0:7848\" is not a reachable \
             address: use a specific host and a port other than 0; \"c:0\" is not a reachable \
             address: use a specific host and a port other than 0"],
    );
    refused(
        &[("peers", "a:7848,b:7848")],
        &["--peers: this node's peer address 127.0.0.1:7848 is not in the list (a:7848,b:7848); \
           list each node with its peer port (default 7848), not its HTTP port, or set \
           --advertise to this node's entry"],
    );
    refused(
        &[("peers", "a:7848,b:7848"), ("peer-listen", "127.0.0.1:0")],
        &["--peer-listen: port 0 cannot be used with peers, because the other nodes need a \
             fixed port"],
    );
    refused(&[("peers", "a:7848"), ("join-only", "true")], &[]);
    refused(&[("join-only", "true")], &[]);
    refused(
        &[("join-only", "unlisted")],
        &["--join-only: unlisted requires peers; list the initial members there"],
    );
    refused(
        &[("join-only", "never")],
        &["--join-only: \"never\": expected true, false or unlisted"],
    );
    for (peers, joins) in [("a:7848,127.0.0.1:7848", false), ("a:7848,b:7848", true)] {
        let config = config(&[("peers", peers), ("join-only", "unlisted")]).unwrap();
        assert_eq!(config.join_only, joins, "{peers}");
    }
}

#[test]
fn beyond_loopback_an_address_and_a_secret_are_needed() {
    let needs_secret = "--cluster-secret-file: required when peer_listen is not a loopback address \
         (0.0.0.0:7848); create a secret file, or set peer_listen to 127.0.0.1 for a single node";
    refused(
        &[("peer-listen", "0.0.0.0:7848")],
        &[
            "--advertise: required when peer_listen is a wildcard address (0.0.0.0:7848); set it \
             to the HOST[:PORT] at which the other nodes reach this node",
            needs_secret,
        ],
    );
    refused(&[("peer-listen", "0.0.0.0:7848"), ("advertise", "a")], &[needs_secret]);
    refused(
        &[("advertise", "0.0.0.0:7848")],
        &["--advertise: \"0.0.0.0:7848\": a wildcard address cannot be advertised"],
    );
    let http = config(&[("http-listen", "10.0.0.1:8848"), ("peer-listen", "[::1]:7848")]).unwrap();
    assert!(http.clients_beyond_loopback());
}

#[test]
fn a_secret_is_a_file_of_sixteen_bytes_or_more() {
    let read = |content: &[u8]| {
        let file = secret_file(content);
        let path = file.path().to_str().unwrap().to_owned();
        let result = config(&[("cluster-secret-file", &path)]);
        result
            .map(|config| config.cluster_secret.unwrap())
            .map_err(|mistakes| mistakes.to_string().replace(&path, "FILE"))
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
    refused(&[("cluster-secret-file", path)], &[&line]);
    let absent = format!("{path}/absent");
    let line = format!("--cluster-secret-file: {absent}: No such file or directory (os error 2)");
    refused(&[("cluster-secret-file", &absent)], &[&line]);
}

#[test]
fn a_data_directory_is_a_directory() {
    let file = secret_file(b"");
    let path = file.path().to_str().unwrap();
    let line = format!("--data-dir: {path:?} exists and is not a directory");
    refused(&[("data-dir", path)], &[&line]);
    refused(&[("data-dir", "")], &["--data-dir: the path is empty"]);
    refused(&[("data-dir", "/")], &[]);
}

#[test]
fn values_have_bounds() {
    refused(
        &[("max-keys-per-poll", "0")],
        &["--max-keys-per-poll: \"0\": expected an integer from 1 to 1000000"],
    );
    refused(
        &[("raft-segment-bytes", "1KiB")],
        &["--raft-segment-bytes: \"1KiB\": expected a size from 64KiB to 1GiB, such as 512KiB \
             or 64MiB"],
    );
    refused(
        &[("proposal-deadline", "2m")],
        &["--proposal-deadline: \"2m\": expected a duration from 100ms to 1m, such as 100ms or \
             5s"],
    );
    refused(&[("log-format", "xml")], &["--log-format: \"xml\": expected text or json"]);
    refused(&[("log", "warn,quorate_raft=debug")], &[]);
    refused(
        &[("log", "quorate_raft=loud")],
        &["--log: \"quorate_raft=loud\": expected error, warn, info, debug, trace or off, or \
             comma-separated target=level pairs"],
    );
    let config = config(&[("max-held-polls", "7"), ("snapshot-every-seconds", "3")]).unwrap();
    assert_eq!(config.limits.max_held_polls, Some(7));
    assert_eq!(config.raft.snapshot_every, Duration::from_secs(3));
}

#[test]
fn rules_between_settings_are_told_at_the_one_that_was_written() {
    refused(
        &[("raft-heartbeat", "400ms")],
        &["--raft-heartbeat: raft_election_min must be greater than raft_heartbeat"],
    );
    refused(
        &[("raft-election-min", "1s"), ("raft-election-max", "1s")],
        &["--raft-election-max: raft_election_max must be greater than raft_election_min"],
    );
    refused(
        &[("form-body-max-bytes", "512MiB")],
        &["--form-body-max-bytes: body_in_flight_max_bytes must be at least form_body_max_bytes"],
    );
    // The rules between settings are skipped when one of the values is invalid.
    refused(
        &[("raft-heartbeat", "2s"), ("raft-election-min", "?"), ("raft-election-max", "9s")],
        &["--raft-election-min: \"?\": expected a duration from 20ms to 1m, such as 100ms or 5s"],
    );
}

#[test]
fn where_requests_come_in() {
    for (text, want) in [("/nacos", "/nacos"), ("nacos/", "/nacos"), ("/", ""), ("/a/b/", "/a/b")] {
        assert_eq!(config(&[("context-path", text)]).unwrap().context_path, want);
    }
    let proxies = config(&[("trusted-proxies", "10.0.0.0/8, ::1,192.168.0.1")]).unwrap();
    let shown: Vec<_> = proxies.trusted_proxies.iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["10.0.0.0/8", "::1/128", "192.168.0.1/32"]);
    refused(
        &[("context-path", "/a b")],
        &["--context-path: \"/a b\": expected a path of letters, digits and - _ . ~ /, such as \
             /nacos"],
    );
    refused(
        &[("context-path", "/console/")],
        &["--context-path: \"/console/\": this path is reserved for the web console"],
    );
    refused(
        &[("trusted-proxies", "10.0.0.0/33")],
        &["--trusted-proxies: \"10.0.0.0/33\": expected an IP address or a CIDR network, such \
             as 10.0.0.0/8"],
    );
}

#[test]
fn all_mistakes_of_all_sources_are_told_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("q.toml");
    let shown = path.display().to_string();
    let file = "peers = [\"a:7848\", \"b\"]\nprot = 1\nheartbeat = 1.5\nmax_held_polls = -1\n\
                join_only = true\n[limits]\nx = 1\n";
    std::fs::write(&path, file).unwrap();
    let settings =
        gather(&[("http-listen", "8848")], &[("QUORATE_LOG_FORMAT", "yaml")], Some(&path));
    let Mistakes(lines) = Config::from_settings(settings).unwrap_err();
    let lines: Vec<_> = lines.iter().map(|line| line.replace(&shown, "q.toml")).collect();
    assert_eq!(
        lines,
        [
            "heartbeat in q.toml: expected a string, an integer, a boolean or a list of strings",
            "limits in q.toml: sections are not supported; remove the line [limits]",
            "prot in q.toml: unknown setting",
            "--http-listen: \"8848\" has no host; expected HOST:PORT, such as 127.0.0.1:8848",
            "peers in q.toml: \"b\" has no port; expected HOST:PORT, such as 127.0.0.1:8848, \
             [::1]:8848 or node-1:8848",
            "QUORATE_LOG_FORMAT: \"yaml\": expected text or json",
            "max_held_polls in q.toml: \"-1\": expected an integer from 0 to 10000000",
        ]
    );
}

#[test]
fn a_file_that_cannot_be_read_hides_no_other_mistake() {
    let file = secret_file(b"log = info\nhtpp_listen = \"a:1\"\npeers = a:7848\njoin_only = 2");
    let shown = file.path().display().to_string();
    let told = |path: &Path, flags: &[(&str, &str)]| {
        let Mistakes(lines) =
            Config::from_settings(gather(flags, &[], Some(path))).expect_err("invalid settings");
        lines.iter().map(|line| line.replace(&shown, "FILE")).collect::<Vec<String>>()
    };
    assert_eq!(
        told(file.path(), &[("raft-heartbeat", "x")]),
        [
            "FILE, line 1: put the value in quotes: log = \"info\"",
            "FILE, line 3: put the value in quotes: peers = \"a:7848\"",
            "htpp_listen in FILE: unknown setting; did you mean http_listen?",
            "join_only in FILE: \"2\": expected true, false or unlisted",
            "--raft-heartbeat: \"x\": expected a duration from 10ms to 10s, such as 100ms or 5s",
        ]
    );
    // The unreadable file may set the secret and the advertised address, so neither is reported as
    // missing.
    let open = [("peer-listen", "0.0.0.0:7848"), ("log-format", "xml")];
    let absent = "--config: cannot read /nowhere/q.toml: No such file or directory (os error 2)";
    let format = "--log-format: \"xml\": expected text or json";
    assert_eq!(told(Path::new("/nowhere/q.toml"), &open), [absent, format]);
}
