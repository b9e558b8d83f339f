//! `quorate agent-card`.

use serde_json::{Value, json};

use super::fixture::{AgentConnection, STORED_URL, card, column, endpoint, with};
use crate::harness::{Cluster, CommandOutput, Options, quorate_with};

const BOT: &str = "Bot 1&2";

struct AgentCli {
    server: String,
    home: tempfile::TempDir,
}

impl AgentCli {
    async fn run(&self, args: &[&str], input: &str) -> CommandOutput {
        let args = [&["agent-card", "--server", &self.server], args].concat();
        quorate_with(&args, &[], input).await
    }

    async fn ok(&self, args: &[&str]) -> String {
        self.run(args, "").await.expect_success()
    }

    async fn json(&self, args: &[&str]) -> Value {
        serde_json::from_str(&self.ok(&[args, &["--json"]].concat()).await).unwrap()
    }

    async fn fails(&self, args: &[&str], input: &str, code: i32, text: &str) {
        let output = self.run(args, input).await;
        assert!(output.code == Some(code) && output.stderr.contains(text), "{output:#?}");
    }

    /// Writes a file and returns its path.
    fn save(&self, bytes: &[u8]) -> String {
        let path = self.home.path().join("agent card.json");
        std::fs::write(&path, bytes).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

#[tokio::test]
async fn agent_card_command_publishes_reads_and_deletes() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let server = cluster.client(0).address().to_string();
    let cli = AgentCli { server, home: tempfile::tempdir().unwrap() };
    check_publish(&cli).await;
    check_invalid_input(&cli).await;

    let mut replica = AgentConnection::open(&cluster, 0).await;
    replica.register(BOT, &endpoint(8001, "1")).await;
    assert_eq!(cli.json(&["get", BOT]).await["url"], "http://127.0.0.1:8001");
    assert_eq!(cli.json(&["get", BOT, "--stored"]).await["url"], STORED_URL);

    // The output of `get` can be published again, here to promote a version.
    let printed = cli.ok(&["get", BOT, "--version", "2", "--stored"]).await;
    cli.fails(&["publish"], &printed, 1, "already exists").await;
    let promoted = cli.run(&["publish", "--overwrite", "--latest"], &printed).await;
    assert_eq!(promoted.stderr, "");
    assert_eq!(
        promoted.expect_success(),
        "published version 2 of agent Bot 1&2 as the latest version\n"
    );
    let edited = with(serde_json::from_str(&printed).unwrap(), &json!({"url": "http://edited"}));
    cli.fails(&["publish", "--overwrite"], &edited.to_string(), 0, "http://edited is ignored")
        .await;

    assert_eq!(
        cli.ok(&["ls", "bot"]).await,
        "NAME     LATEST  VERSIONS  TYPE     SKILLS  DESCRIPTION\n\
         Bot 1&2  2       4         SERVICE  0       规划\\u{1b}[2J\n"
    );
    assert_eq!(cli.json(&["list", "absent"]).await, json!([]));
    assert!(cli.ok(&["versions", BOT]).await.contains("\n2        yes     20"));
    check_delete(&cli).await;
}

async fn check_publish(cli: &AgentCli) {
    let text = |version| {
        let card = with(card(BOT, version), &json!({"description": "规划\u{1b}[2J"}));
        format!("{card:#}\n").replace('\n', "\r\n")
    };
    let first = cli.run(&["publish", "--type", "service"], &text("1")).await.expect_success();
    assert_eq!(first, "published version 1 of agent Bot 1&2 as the latest version\n");
    let utf16 = |version, unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("\u{feff}{}", text(version)).encode_utf16().flat_map(unit).collect()
    };
    for (version, bytes) in [
        ("2", format!("\u{feff}{}", text("2")).into_bytes()),
        ("3", utf16("3", u16::to_le_bytes)),
        ("4", utf16("4", u16::to_be_bytes)),
    ] {
        let result = cli.json(&["publish", &cli.save(&bytes)]).await;
        assert_eq!(result, json!({"namespace": "public", "name": BOT, "version": version}));
        let read = cli.json(&["get", BOT, "--version", version]).await;
        assert_eq!([&read["description"], &read["registrationType"]], ["规划\u{1b}[2J", "SERVICE"]);
    }
}

async fn check_invalid_input(cli: &AgentCli) {
    for (input, text) in [
        ("", "standard input is empty"),
        ("{\n\"name\": }", "line 2"),
        ("[]", "must contain a JSON object"),
        ("{\"name\": \"a\", \"version\": 1.0}", "agentCard.version must be a string"),
        (&card("a\tb", "1").to_string(), "printable characters"),
    ] {
        cli.fails(&["publish"], input, 1, text).await;
    }
    cli.fails(&["get", "absent"], "", 1, "agent \"absent\" not found").await;
    cli.fails(&["get", BOT, "-n", "typo"], "", 1, "has not been created").await;
    cli.fails(&["publish", "--type", "dns"], "", 2, "url, service").await;
}

async fn check_delete(cli: &AgentCli) {
    cli.fails(&["delete", BOT, "--version", ""], "", 2, "cannot be empty").await;
    cli.fails(&["delete", BOT, "--version", "9"], "", 1, "version \"9\"").await;
    assert_eq!(
        cli.ok(&["rm", BOT, "--version", "3"]).await,
        "deleted version 3 of agent Bot 1&2\n"
    );
    assert_eq!(column(&cli.json(&["versions", BOT]).await, "version"), ["1", "2", "4"]);
    cli.ok(&["delete", BOT, "--yes"]).await;
    cli.fails(&["delete", BOT, "--yes"], "", 1, "not found").await;
}
