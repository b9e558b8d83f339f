//! Tests of renamed and misspelled setting names.

use super::*;

#[test]
fn renamed_settings_keep_old_names() {
    let file = secret_file(b"segment_bytes = \"1MiB\"\nlog_keep_bytes = \"x\"");
    let environment = [("QUORATE_HEARTBEAT", "50ms"), ("QUORATE_ELECTION_MIN", "300ms")];
    let mut reader = SettingsReader::new(gather(&[], &environment, Some(file.path())));
    let raft = RaftSettings::read(&mut reader);
    assert_eq!((raft.heartbeat, raft.segment_bytes), (Duration::from_millis(50), 1 << 20));
    assert_eq!(raft.election_min, Duration::from_millis(300));
    assert!(reader.errors[0].starts_with("log_keep_bytes in "), "{:?}", reader.errors);
    // The current name takes precedence.
    let both = [("QUORATE_HEARTBEAT", "50ms"), ("QUORATE_RAFT_HEARTBEAT", "60ms")];
    let config = Settings::from_raw(gather(&[], &both, None)).unwrap();
    assert_eq!(config.raft.heartbeat, Duration::from_millis(60));
}

#[test]
fn misspelled_variable_is_distinguished_from_unrelated_ones() {
    let unknown = |names: &[&str]| {
        let set = |name: &&str| ((*name).to_owned(), "tcp://10.0.0.1:8848".to_owned());
        schema::unknown_variables(names.iter().map(set))
    };
    for (name, suggestion) in [
        ("QUORATE_HTTP_LISTN", Some("QUORATE_HTTP_LISTEN")),
        ("QUORATE_HTTPLISTEN", Some("QUORATE_HTTP_LISTEN")),
        ("QUORATE_LOG_LEVEL", Some("QUORATE_LOG")),
        ("QUORATE_TRUSTED_PROXY", Some("QUORATE_TRUSTED_PROXIES")),
        ("QUORATE_CONTEXT", Some("QUORATE_CONTEXT_PATH")),
        ("QUORATE_SEGMENT_BYTE", Some("QUORATE_RAFT_SEGMENT_BYTES")),
        ("QUORATE_XYZ", None),
    ] {
        assert_eq!(unknown(&[name]), [(name.to_owned(), suggestion)]);
    }
    let fine = [
        "QUORATE_HTTP_LISTEN",
        "QUORATE_HEARTBEAT",
        "QUORATE_PORT",
        "QUORATE_PORT_8848_TCP_ADDR",
        "QUORATE_SERVICE_HOST",
        "QUORATE_HEADLESS_SERVICE_PORT_GRPC",
        "QUORATE_CONFIG",
        "QUORATE_TOKEN",
        "PATH",
    ];
    assert_eq!(unknown(&fine), []);
    let set = |name: &str| std::iter::once((name.to_owned(), "9000".to_owned()));
    assert_eq!(schema::unknown_variables(set("QUORATE_PORT")).len(), 1);
    let suggestion = schema::unknown_variables(set("QUORATE_HTTP_PORT"));
    assert_eq!(suggestion, [("QUORATE_HTTP_PORT".to_owned(), Some("QUORATE_HTTP_LISTEN"))]);
}
