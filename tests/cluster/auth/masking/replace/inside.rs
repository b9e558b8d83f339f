//! `quorate config replace --inside`, and the places that a replacement only reports.

use super::COMMAND;
use crate::auth::masking::{MaskedCluster, content};

/// The name and the content of each config. `@@` stands for the value.
const EMBEDDED: [(&str, &str); 4] = [
    ("dev/k/a.yaml", "db:\r\n  password: @@\r\n  url: jdbc:mysql://h/d?password=@@&a=1 # c\r\n"),
    ("dev/k/b.properties", "db.url=jdbc\\:mysql\\://u\\:@@@h\nfallback = ${DB_PASSWORD:@@}\n"),
    ("dev/k/c.json", r#"{"hosts": [{"dsn": "u:@@@tcp(h)\/d"}]}"#),
    ("dev/k/d.toml", "[db]\nurl = 'u:@@@h'\n"),
];

impl MaskedCluster {
    async fn expect_content(&self, name: &str, expected: &str) {
        let stored = self.cli("nacos", &format!("config get {name}")).await.expect_success();
        assert_eq!(stored, expected);
    }
}

#[tokio::test]
async fn printed_flags_replace_embedded_password_in_one_change() {
    let masked = MaskedCluster::start().await;
    for (name, template) in EMBEDDED {
        masked.store(name, &content(template, "1")).await;
    }
    let texts = ["would stay in 5 places", "add --inside 'hosts[0].dsn'\n"];
    let plan = masked.expect_output("dev", &format!("{COMMAND} --dry-run"), 1, &texts).await;
    let flags = plan.stdout.lines().filter_map(|it| Some(it.split_once("to replace it, add ")?.1));
    let flags = Vec::from_iter(flags).join(" ").replace('\'', "");
    assert_eq!(flags.matches("--inside").count(), 5, "{plan:#?}");

    let line = format!("{COMMAND} {flags}");
    let output = masked.expect_output("dev", &line, 0, &["updated 4 configurations"]).await;
    assert!(!output.stderr.contains("not changed") && !output.stderr.contains("--"), "{output:#?}");
    for (name, template) in EMBEDDED {
        masked.expect_content(name, &content(template, "2")).await;
    }
    masked.follow(&output.stdout, "to undo").await;
    for (name, template) in EMBEDDED {
        masked.expect_content(name, &content(template, "1")).await;
    }
}

#[tokio::test]
async fn inside_changes_only_unambiguous_places_of_named_keys() {
    let masked = MaskedCluster::start().await;
    let kept = content(
        "db:\n  twice: '@@:@@@h'\n  longer: u:@@0@h\n  host: u:p@db.@@\n  whole: @@\n\
         other: u:@@@h\nsecret: {Zx9markerName: 'u:@@@h'}\n",
        "1",
    );
    let profiles = "---\nspring.config.activate.on-profile: eu | us\nurl: u:@@@h\n\
                    ---\nspring.config.activate.on-profile: test\nurl: u:Zx9marker1@h\n";
    let before = format!("{kept}{}", content(profiles, "1"));
    masked.store("dev/k/a.yaml", &before).await;
    let texts = [
        "db.twice has the text as only a part of its value, more than once",
        "db.longer has the text as only a part of its value, next to a character",
        "db.host has the text as only a part of its value, next to a character",
        "db.whole has the value, but is outside the selected key",
        "add --inside other\n",
        "add --inside secret\n",
        "add --inside 'url@eu | us'\n",
        "--inside db changes no value",
        "--inside typo changes no value",
        "Nothing was changed",
    ];
    let line = format!("{COMMAND} --key none --inside db --inside typo");
    masked.expect_output("dev", &line, 1, &texts).await;

    let special = "config replace Zx9marker1 Zx9marker@2 -n dev";
    let texts = ["only the characters A-Za-z0-9._-"];
    masked.expect_output("dev", &format!("{special} --inside other"), 1, &texts).await;
    let texts = ["other has the text as only a part of its value; --inside needs a new value"];
    let output =
        masked.expect_output("dev", &format!("{special} --dry-run --force"), 0, &texts).await;
    assert!(!output.stderr.contains("add --inside"), "{output:#?}");
    let many = format!("{COMMAND}{}", " --inside other".repeat(101));
    masked.expect_output("dev", &many, 1, &["at most 100 keys"]).await;
    masked.expect_output("viewer", &line, 1, &["permission denied"]).await;
    masked.expect_content("dev/k/a.yaml", &before).await;

    let line = format!("{COMMAND} --key none --inside url@test");
    masked.expect_output("dev", &line, 0, &["updated 1 configuration"]).await;
    let after = before.replace("test\nurl: u:Zx9marker1", "test\nurl: u:Zx9marker2");
    masked.expect_content("dev/k/a.yaml", &after).await;

    masked.store("dev/k/b.yaml", "a: &x u:Zx9marker1@h\nb: *x\n").await;
    let line = format!("{COMMAND} --inside a");
    masked.expect_output("dev", &line, 1, &["cannot edit dev/k/b.yaml", "add --inside b\n"]).await;
    masked.expect_content("dev/k/a.yaml", &after).await;
}

#[tokio::test]
async fn hidden_key_is_printed_in_flag_only_after_reveal() {
    let masked = MaskedCluster::start().await;
    masked.store("dev/k/hidden.pem&type=yaml", "private-name: u:Zx9marker1@h").await;
    let output = masked.expect_output("dev", COMMAND, 1, &["for --inside, add --reveal"]).await;
    assert!(!output.stderr.contains("private-name"), "{output:#?}");
    let line = format!("{COMMAND} --reveal");
    masked.expect_output("dev", &line, 1, &["add --inside private-name\n"]).await;
}

#[tokio::test]
async fn encoded_password_is_reported_and_never_changed() {
    let masked = MaskedCluster::start().await;
    masked.store("dev/k/a.yaml", "password: Zx9marker@&1\n").await;
    let encoded = [
        ("b.yaml", "uri: mongodb://app:Zx9marker%40%261@db\n", "uri has"),
        ("c.xml", "<password>Zx9marker@&amp;1</password>", "this file without keys keeps"),
        ("d.json", r#"{"uri": "{\"p\": \"Zx9marker@\\u00261\"}"}"#, "uri has"),
        ("e.txt", r"password=Zx9marker\@\&1", "this file without keys keeps"),
        ("f.yaml", "uri: [Zx9marker%40&1", "this file that cannot be parsed keeps"),
    ];
    for (data_id, content, _) in encoded {
        masked.store(&format!("dev/k/{data_id}"), content).await;
    }
    masked.store("dev/k/a.yaml&tag=t", "uri: u:Zx9marker%40%261@h").await;
    masked.store("dev/k/other.yaml", "uri: u:Zx9marker%41%261@h").await;
    masked.store("dev/k/other.xml", "<a>Zx9marker@&lt;1</a>").await;
    for flags in ["--dry-run", "--inside uri"] {
        let line = format!("config replace Zx9marker@&1 Zx9marker2 -n dev --force {flags}");
        let texts = ["gray release \"tag_t\" keeps the old text in an encoded form"];
        let output = masked.expect_output("dev", &line, 0, &texts).await;
        for (data_id, _, subject) in encoded {
            let start = format!("dev/k/{data_id}: {subject}");
            let line = output.stderr.lines().find(|it| it.contains(&start));
            assert!(line.is_some_and(|it| it.ends_with("in an encoded form")), "{output:#?}");
        }
        let is_noisy = output.stderr.contains("k/other");
        assert!(!is_noisy, "{output:#?}");
    }
    for (data_id, content, _) in encoded {
        masked.expect_content(&format!("dev/k/{data_id}"), content).await;
    }
    assert!(masked.reveals().await.contains(&"dev dev:k:config/b.yaml".to_owned()));
}

#[tokio::test]
async fn placeholder_warning_appears_if_only_new_value_has_one() {
    let masked = MaskedCluster::start().await;
    masked.store("dev/k/a.yaml", "a: Zx9marker1\nb: ${Zx9marker3}\n").await;
    for (values, expected) in [
        ("Zx9marker1 a${Zx9marker2}b", true),
        ("Zx9marker1 }$Zx9marker{2}", false),
        ("${Zx9marker3} ${Zx9marker2}", false),
        ("${Zx9marker3} Zx9marker2", false),
    ] {
        let line = format!("config replace {values} -n dev --dry-run");
        let output = masked.expect_output("dev", &line, 0, &[]).await;
        assert_eq!(
            output.stderr.contains("contains a ${...} placeholder"),
            expected,
            "{output:#?}"
        );
    }
}
