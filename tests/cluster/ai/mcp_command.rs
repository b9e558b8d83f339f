//! `quorate mcp`.

use serde_json::{Value, json};

use crate::harness::{Cluster, CommandOutput, Options, quorate_with};

const NAME: &str = "com.example/weather";

struct McpCli {
    server: String,
    home: tempfile::TempDir,
}

impl McpCli {
    fn new(cluster: &Cluster) -> Self {
        Self { server: cluster.client(0).address().to_string(), home: tempfile::tempdir().unwrap() }
    }

    async fn run(&self, args: &[&str], input: &str) -> CommandOutput {
        quorate_with(&[&["mcp", "--server", &self.server], args].concat(), &[], input).await
    }

    async fn ok(&self, args: &[&str]) -> String {
        self.run(args, "").await.expect_success()
    }

    async fn json(&self, args: &[&str]) -> Value {
        serde_json::from_str(&self.ok(&[args, &["--json"]].concat()).await).unwrap()
    }

    async fn fails(&self, args: &[&str], input: &str, code: i32, text: &str) {
        let output = self.run(args, input).await;
        assert!(output.code == Some(code) && output.stderr.contains(text), "{args:?}: {output:#?}");
    }

    /// Writes a file and returns its path.
    fn save(&self, name: &str, bytes: &[u8]) -> String {
        let path = self.home.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

fn server() -> Value {
    json!({"name": NAME, "version": "1", "protocol": "mcp-streamable", "description": "天气 a+b&c\u{1b}[2J"})
}

fn tools(description: &str, days: &Value) -> Value {
    let schema =
        json!({"type": "object", "required": ["city"], "properties": {"city": {}, "days": days}});
    json!({"tools": [{"name": "forecast", "description": description, "inputSchema": schema}]})
}

#[tokio::test]
async fn mcp_command_publishes_compares_promotes_and_deletes() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    let cli = McpCli::new(&cluster);
    check_publish(&cli).await;
    check_invalid_input(&cli).await;
    check_diff(&cli).await;
    check_updates(&cli).await;

    // An unset shell variable must not delete all versions.
    cli.fails(&["delete", NAME, "--version", ""], "", 2, "a version cannot be empty").await;
    cli.ok(&["set-latest", NAME, "1"]).await;
    let deleted = cli.ok(&["delete", NAME, "--version", "2"]).await;
    assert_eq!(deleted, format!("deleted version 2 of MCP server {NAME}\n"));
    assert_eq!(cli.json(&["versions", NAME]).await.as_array().unwrap().len(), 3);
    cli.ok(&["rm", NAME, "--yes"]).await;
    cli.fails(&["delete", NAME], "", 1, "not found in namespace \"public\"").await;
    assert_eq!(cli.json(&["list"]).await, json!([]));
    check_list(&cli).await;
}

async fn check_publish(cli: &McpCli) {
    // PowerShell saves UTF-16 with CRLF, and Notepad can add a UTF-8 byte order mark.
    let text = format!("\u{feff}{:#}", server()).replace('\n', "\r\n");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let file = cli.save("my server.json", &utf16);
    let first = format!("\u{feff}{}", tools("Old", &json!({"type": "number"})));
    let first = cli.save("tools.json", first.as_bytes());
    let args = ["publish", &file, "--tools", &first, "--url", "https://127.0.0.1:8001/mcp"];
    assert_eq!(
        cli.ok(&args).await,
        format!("published version 1 of MCP server {NAME} as the latest version\n")
    );
    cli.fails(&args, "", 1, "pass --overwrite").await;
    assert_eq!(cli.json(&["get", NAME]).await["description"], server()["description"]);
    let shown = cli.ok(&["get", NAME]).await;
    for expected in ["1 (latest)", "https://127.0.0.1:8001/mcp", "天气 a+b&c\\u{1b}[2J"] {
        assert!(shown.contains(expected), "{shown}");
    }
    assert_eq!(
        cli.ok(&["tools", NAME]).await,
        "NAME      ENABLED  PARAMETERS   DESCRIPTION\nforecast  yes      city [days]  Old\n"
    );
    for (version, tools) in [
        ("2", tools("New\n\u{1b}[2J", &json!({"type": "integer"}))),
        ("3", tools("Old", &json!({"type": ["number", "null"]}))),
        ("4", tools("Old", &json!({"type": "number", "not": {"const": 0}}))),
    ] {
        let args =
            ["publish", &file, "--version", version, "--tools", "-", "--service", "G/weather"];
        let output = cli.run(&args, &tools.to_string()).await.expect_success();
        assert!(output.ends_with("the latest version is unchanged\n"), "{output}");
    }
    assert!(cli.ok(&["get", NAME, "--version", "2"]).await.contains("G/weather"));
    // The output of `get` can be published again, with its tools and its fixed endpoint.
    let printed = cli.ok(&["get", NAME, "--json"]).await;
    cli.run(&["publish", "--overwrite"], &printed).await.expect_success();
    assert_eq!(cli.ok(&["get", NAME, "--json"]).await, printed);
    // A URL without a path also replaces the file's path.
    let moved = ["publish", "--overwrite", "--url", "http://127.0.0.1:9000/"];
    cli.run(&moved, &printed).await.expect_success();
    let shown = cli.ok(&["get", NAME]).await;
    assert!(shown.contains("http://127.0.0.1:9000") && !shown.contains("9000/mcp"), "{shown}");
    cli.run(&["publish", "--overwrite"], &printed).await.expect_success();
}

async fn check_invalid_input(cli: &McpCli) {
    let valid = server().to_string();
    let page = cli.save("page.json", br#"{"tools": [], "nextCursor": "2"}"#);
    let response = cli.save("response.json", br#"{"jsonrpc": "2.0", "result": {"tools": []}}"#);
    let cases: [(&[&str], &str, &str); 11] = [
        (&[], "", "standard input is empty"),
        (&[], "{\n\"name\": }", "line 2 column 9"),
        (&[], "[]", "must contain a JSON object"),
        (&[], r#"{"version": "1"}"#, "has no \"name\""),
        (&[], r#"{"name": "a", "version": 1}"#, "has no \"version\""),
        (&[], r#"{"name": "a", "version": "1", "tools": []}"#, "pass the tools with --tools"),
        (&["--tools", "-"], &valid, "only one file"),
        (&["--tools", &page], &valid, "only one page"),
        (&["--tools", &response], &valid, "pass only its \"result\""),
        (&["--version", "9"], &valid, "needs --url or --service"),
        (&["--url", "http://user:secret@127.0.0.1/"], &valid, "invalid --url"),
    ];
    for (args, input, expected) in cases {
        cli.fails(&[&["publish"], args].concat(), input, 1, expected).await;
    }
}

async fn check_diff(cli: &McpCli) {
    let expected = format!(
        "changed tool forecast [BREAKING]\n  \
           description changed\n    - Old\n    + New\n    + \\u{{1b}}[2J\n  \
           input days: type changed from number to integer [BREAKING]\n\
         {NAME} 1 -> 2: differences in 1 tool (1 breaking, 0 to review)\n"
    );
    assert_eq!(cli.ok(&["diff", NAME, "--to", "2"]).await, expected);
    for (version, impact, code) in
        [("1", "compatible", 0), ("2", "breaking", 1), ("3", "compatible", 0), ("4", "unknown", 1)]
    {
        let args = ["diff", NAME, "--from", "1", "--to", version, "--fail-on-breaking", "--json"];
        let output = cli.run(&args, "").await;
        let diff: Value = serde_json::from_str(&output.stdout).unwrap();
        assert_eq!((diff["impact"].as_str(), output.code), (Some(impact), Some(code)), "{version}");
    }
    cli.fails(&["diff", NAME, "--to", "9", "--fail-on-breaking"], "", 2, "version \"9\"").await;
}

async fn check_updates(cli: &McpCli) {
    cli.ok(&["set-latest", NAME, "2", "--note", "reviewed"]).await;
    assert!(cli.ok(&["versions", NAME]).await.contains("\n2        yes     20"));
    let disabled = cli.ok(&["disable", NAME, "--tool", "forecast"]).await;
    assert_eq!(disabled, format!("disabled tool forecast in version 2 of MCP server {NAME}\n"));
    assert!(cli.ok(&["tools", NAME]).await.contains("forecast  no "));
    cli.fails(&["enable", NAME, "--tool", "typo"], "", 1, "has no tool \"typo\"").await;
    cli.ok(&["disable", NAME]).await;
    let listed = cli.ok(&["list", "weather"]).await;
    assert!(listed.contains("2       4         mcp-streamable  no       天气"), "{listed}");
    assert_eq!(cli.json(&["get", NAME, "--version", "1"]).await["enabled"], true);
    cli.ok(&["enable", NAME]).await;
    assert_eq!(cli.json(&["list"]).await[0]["enabled"], true);
}

async fn check_list(cli: &McpCli) {
    for name in ["a", "b", "c"] {
        let server = json!({"name": name, "version": "1", "protocol": "stdio"});
        cli.run(&["publish", "-n", "dev"], &server.to_string()).await.expect_success();
    }
    let listed = cli.ok(&["list", "-n", "dev", "--limit", "2"]).await;
    assert!(listed.contains("\nb ") && !listed.contains("\nc "), "{listed}");
    assert!(listed.ends_with("raise --limit to see more rows\n"), "{listed}");
    assert!(!cli.ok(&["list", "-n", "dev", "--limit", "3"]).await.contains("truncated"));
    assert_eq!(cli.json(&["list"]).await, json!([]));
}
