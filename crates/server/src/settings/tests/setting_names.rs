//! Tests of removed and misspelled setting names.

use super::*;

fn errors(raw: RawSettings) -> Vec<String> {
    Settings::from_raw(raw).err().map(|SettingsErrors(lines)| lines).unwrap_or_default()
}

#[test]
fn removed_variable_fails_and_names_its_replacement() {
    for (removed, replacement, value) in [
        ("QUORATE_HEARTBEAT", "QUORATE_RAFT_HEARTBEAT", "50ms"),
        ("QUORATE_ELECTION_MIN", "QUORATE_RAFT_ELECTION_MIN", "500ms"),
        ("QUORATE_ELECTION_MAX", "QUORATE_RAFT_ELECTION_MAX", "2s"),
        ("QUORATE_LOG_KEEP_BYTES", "QUORATE_RAFT_LOG_KEEP_BYTES", "1MiB"),
        ("QUORATE_SEGMENT_BYTES", "QUORATE_RAFT_SEGMENT_BYTES", "1MiB"),
        ("QUORATE_ISSUER_ASK_EVERY", "QUORATE_ISSUER_REVALIDATE_INTERVAL", "1m"),
        ("QUORATE_LDAP_ASK_EVERY", "QUORATE_LDAP_REVALIDATE_INTERVAL", "1m"),
    ] {
        let errors = |environment: &[_]| errors(gather(&[], environment, None));
        let expected =
            [format!("{removed}: this variable was removed; rename it to {replacement}")];
        assert_eq!(errors(&[(removed, value)]), expected);
        assert_eq!(errors(&[(removed, value), (replacement, value)]).first(), expected.first());
        // Compose passes an empty value for a variable that the shell has not set.
        assert_eq!(errors(&[(removed, "")]), [""; 0]);
    }
}

#[test]
fn removed_variable_causes_no_error_about_the_default() {
    let flags = [("raft-election-min", "2s")];
    assert_eq!(errors(gather(&flags, &[], None)).len(), 1, "the default maximum is lower");
    let errors = errors(gather(&flags, &[("QUORATE_ELECTION_MAX", "4s")], None));
    assert!(matches!(&errors[..], [it] if it.starts_with("QUORATE_ELECTION_MAX")), "{errors:?}");
}

#[test]
fn unknown_file_key_fails_with_a_suggestion() {
    for (key, suggestion) in [
        ("heartbeat", "raft_heartbeat"),
        ("ldap_ask_every", "ldap_revalidate_interval"),
        ("htpp_listen", "http_listen"),
    ] {
        let file = secret_file(format!("{key} = \"1s\"").as_bytes());
        let path = file.path().display();
        let expected = format!("{key} in {path}: unknown setting; did you mean {suggestion}?");
        assert_eq!(errors(gather(&[], &[], Some(file.path()))), [expected]);
    }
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
        ("QUORATE_SEGMENT_BYTES", Some("QUORATE_RAFT_SEGMENT_BYTES")),
        ("QUORATE_XYZ", None),
    ] {
        assert_eq!(unknown(&[name]), [(name.to_owned(), suggestion)]);
    }
    let fine = [
        "QUORATE_HTTP_LISTEN",
        "QUORATE_RAFT_HEARTBEAT",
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
