//! `quorate config replace`.

mod inside;

use serde_json::json;

use super::{MARKER, MaskedCluster};
use crate::harness::{CommandOutput, on_terminal, quorate_with};

/// The name and the content of each config. `@@` stands for the value.
const FILES: [(&str, &str); 2] = [
    ("dev/k/a.yaml", "# db\r\ndb:\r\n    pass-word: '@@'  # rotated\r\n"),
    ("dev/k/b.properties", "db.passWord = @@\nurl=mysql://u:Zx9marker1@h\n"),
];
const COMMAND: &str = "config replace Zx9marker1 Zx9marker2 -n dev";

impl MaskedCluster {
    async fn with_files() -> Self {
        let masked = Self::start().await;
        for (name, template) in FILES {
            masked.store(name, &super::content(template, "1")).await;
        }
        masked
    }

    async fn expect_version(&self, version: &str) {
        for (name, template) in FILES {
            let stored = self.cli("nacos", &format!("config get {name}")).await.expect_success();
            assert_eq!(stored, super::content(template, version));
        }
    }

    /// Runs a command, whose output must have all `texts` and no secret.
    async fn expect_output(
        &self,
        user: &str,
        line: &str,
        code: i32,
        texts: &[&str],
    ) -> CommandOutput {
        let output = self.cli(user, line).await;
        let text = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(output.code, Some(code), "{line}: {text}");
        assert!(
            !text.contains(MARKER) && texts.iter().all(|it| text.contains(it)),
            "{line}: {text}"
        );
        output
    }

    /// Runs the command that `text` suggests after `label`.
    async fn follow(&self, text: &str, label: &str) {
        let (_, rest) = text.split_once(&format!("{label}, run: quorate ")).unwrap();
        self.cli("dev", rest.lines().next().unwrap()).await.expect_success();
    }
}

#[tokio::test]
async fn replacement_is_one_change_that_its_printed_command_undoes() {
    let masked = MaskedCluster::with_files().await;
    masked.store("dev/QUORATE/other.json", r#"{"a": "Zx9marker1"}"#).await;
    masked.store("dev/k/c.xml", "<a>Zx9marker1</a>").await;
    masked.store("dev/k/cipher-d.yaml&encryptedDataKey=k", "a: Zx9marker1").await;
    masked.store("dev/k/a.yaml&tag=keeps", "a: Zx9marker1").await;
    masked.store("dev/k/a.yaml&tag=lacks", "a: other").await;
    masked.store("public/k/a.yaml", "a: Zx9marker1").await;
    for user in ["viewer", "editor", "writer"] {
        masked.expect_output(user, COMMAND, 1, &["permission denied"]).await;
    }
    masked.expect_output("dev", "config replace a b -n public", 1, &["permission denied"]).await;
    masked
        .expect_output("dev", "config replace absent b -n dev", 1, &["Nothing was changed"])
        .await;
    assert_eq!(masked.reveals().await, [""; 0]);
    let plan = [
        "dev/k/b.properties: url has the text as only a part",
        "dev/k/a.yaml: gray release \"tag_keeps\" keeps",
        "dev/k/c.xml: this file without keys",
        "dev/QUORATE/other.json: this QUORATE rule document",
        "1 configuration not searched",
        "2 configurations would change",
    ];
    let refused = masked.expect_output("nacos", COMMAND, 1, &plan[..5]).await;
    assert!(refused.stderr.contains("would stay in 4 places"), "{refused:#?}");
    let line = format!("{COMMAND} --dry-run --force");
    let output = masked.expect_output("nacos", &line, 0, &plan).await;
    assert!(!output.stderr.contains("lacks") && !output.stderr.contains("--all"), "{output:#?}");
    masked.expect_version("1").await;

    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("old"), "\u{feff}Zx9marker1\r\n").unwrap();
    std::fs::write(home.path().join("new"), "Zx9marker2\n").unwrap();
    let line = format!(
        "config replace -n dev --old-file {0}/old --new-file {0}/new --note why --force",
        home.path().display()
    );
    let output = masked.expect_output("dev", &line, 0, &["updated 2 configurations"]).await;
    masked.expect_version("2").await;
    assert_eq!(masked.get("dev", "history").await["records"][0]["note"], "why");
    assert!(masked.reveals().await.contains(&"dev dev:k:config/a.yaml".to_owned()));
    masked.follow(&output.stdout, "to undo").await;
    masked.expect_version("1").await;
}

#[tokio::test]
async fn replacement_stops_only_if_the_old_value_would_stay() {
    let masked = MaskedCluster::start().await;
    let kept = "long: Zx9marker10\ntwice: Zx9marker1a Zx9marker1b\n";
    masked.store("dev/k/a.yaml", &format!("db.password: Zx9marker1\n{kept}")).await;
    masked.store("dev/k/b.txt", "Zx9marker12").await;
    masked.store("dev/k/a.yaml&tag=t", kept).await;
    masked.expect_output("dev", &format!("{COMMAND} --dry-run"), 0, &["not changed"]).await;

    for (name, content, stops_with_key) in [
        ("url.yaml", "url: u:Zx9marker1@h", false),
        ("shell.yaml", "default: ${PASSWORD:-Zx9marker1}", false),
        ("twice.yaml", "urls: Zx9marker10,Zx9marker1", false),
        ("option.yaml", "command: mysql -pZx9marker1", false),
        ("text.txt", "password=Zx9marker1", false),
        ("below.yaml", "db.url: u:Zx9marker1@h", true),
        ("broken.yaml", "db: [Zx9marker1", true),
        ("gray.yaml&tag=t", "db.password: Zx9marker1", true),
    ] {
        let stored = format!("dev/k/{name}");
        masked.store(&stored, content).await;
        let file = stored.split('&').next().unwrap();
        masked.expect_output("dev", COMMAND, 1, &["would stay in 1 place", file, "--force"]).await;
        let limited = format!("{COMMAND} --key db --dry-run");
        masked.expect_output("dev", &limited, stops_with_key.into(), &[file]).await;
        masked.store(&stored, "a: 1").await;
    }
    masked.expect_output("dev", COMMAND, 0, &["updated 1 configuration"]).await;
}

#[tokio::test]
#[ignore = "system: needs script for a terminal"]
async fn replacement_changes_nothing_that_was_not_reviewed() {
    let masked = MaskedCluster::with_files().await;
    let server = masked.auth.cluster.client(0).address().to_string();
    let variables = [("QUORATE_SERVER", &*server), ("QUORATE_TOKEN", masked.token("dev"))];
    let forced = format!("{COMMAND} --force");
    assert!(!on_terminal(&forced, &variables, async {}, "\n").await.0);
    let piped =
        quorate_with(&["config", "replace", "-n", "dev"], &variables, "Zx9marker1\na\nb\n").await;
    assert!(!piped.success && piped.stderr.contains("several lines"), "{piped:?}");
    let edit = masked.store("dev/k/c.yaml", "mail: &x Zx9marker1\ndb.password: *x\n");
    let (is_done, text) = on_terminal(&forced, &variables, edit, "y\n").await;
    assert!(!is_done && text.contains("c.yaml has changed since the plan"), "{text}");
    masked.expect_output("dev", &forced, 1, &["2 different keys"]).await;
    let limited = format!("{COMMAND} --key db");
    masked.expect_output("dev", &limited, 1, &["cannot edit dev/k/c.yaml"]).await;
    masked.expect_version("1").await;

    masked.store("dev/k/c.yaml", "secret: {Zx9markerName: Zx9marker1}").await;
    masked
        .expect_output("dev", &format!("{limited} --json"), 0, &["c.yaml: secret has the value"])
        .await;
    masked.expect_version("2").await;
    let (is_done, text) = on_terminal(&forced, &variables, async {}, "y\n").await;
    assert!(
        is_done && text.contains("updated 1 configuration") && !text.contains(MARKER),
        "{text}"
    );
    masked
        .expect_output(
            "dev",
            "config replace Zx9marker2 Zx9marker3 -n dev --all",
            0,
            &["updated 3"],
        )
        .await;
}

#[tokio::test]
async fn replacement_follows_policies_and_is_never_split() {
    let masked = MaskedCluster::with_files().await;
    let output = masked
        .expect_output("dev", &format!("{COMMAND} --force --rollout none --wait"), 0, &[])
        .await;
    masked.expect_version("2").await;
    masked.follow(&output.stderr, "afterward").await;
    masked.expect_version("1").await;

    for batch in [0..1000, 1000..1001] {
        let part = |n| json!({"publish": {"namespace": "dev", "group": "many", "dataId": format!("{n}.yaml"), "content": "a: many"}});
        let body = json!({"changes": Vec::from_iter(batch.map(part))}).to_string();
        assert_eq!(masked.post("dev", "/quorate/v1/changes", &body).await.status, 200);
    }
    masked
        .expect_output("dev", "config replace many few -n dev", 1, &["exceeds one atomic change"])
        .await;

    masked.store("dev/QUORATE/policy.json", r#"{"rules": [{"approvals": 1}]}"#).await;
    masked.cli("dev", "config set dev/k/a.yaml port=1 --rollout").await.expect_success();
    let command = format!("{COMMAND} -g k --force");
    let texts =
        ["dev/k/a.yaml: open rollout 2 keeps", "repeat the command with --request-approval"];
    masked.expect_output("dev", &format!("{command} --dry-run"), 1, &texts).await;
    masked.expect_output("dev", &command, 1, &texts).await;
    masked.expect_version("1").await;
}
