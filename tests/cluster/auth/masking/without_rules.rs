//! In a namespace without `secrets.json`, no CLI command prints a secret that the user did not ask
//! for, and content without a secret is printed as it is.

use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::{MARKER, MaskedCluster, content};
use crate::harness::GrpcClient;
use crate::policy::one_path::shell::Shell;

const PLACEHOLDER: &str = "<quorate:masked>";

/// A config. In its text, `@@` stands for a secret, and `##` for the version.
struct Sample {
    data_id: &'static str,
    text: &'static str,
    /// A part of every diff of two versions.
    in_diff: &'static str,
    has_keys: bool,
}

const fn keyed(data_id: &'static str, text: &'static str, in_diff: &'static str) -> Sample {
    Sample { data_id, text, in_diff, has_keys: true }
}

const fn other(data_id: &'static str, text: &'static str, in_diff: &'static str) -> Sample {
    Sample { data_id, text, in_diff, has_keys: false }
}

const CHANGED: &str = "<quorate:masked> (changed)\n";

const WITH_SECRET: [Sample; 6] = [
    keyed("context.yaml", "db:\n  password: @@\n  size: ##\n", "\n+db.size = "),
    keyed("rotated.yaml", "db:\n  password: @@##\n", CHANGED),
    keyed("comment.properties", "#db.password=@@\ndb.size=##\n", "\n+db.size = "),
    other("db.xml", "<db>\n<password>@@</password>\n<size>##</size>\n</db>\n", CHANGED),
    other("broken.yaml", "db: [##\npassword: @@\n", CHANGED),
    other("store.db.password", "@@##", CHANGED),
];

const WITHOUT_SECRET: [Sample; 4] = [
    keyed("password-policy.yaml", "# note\ndb:\n  pwd: ${PWD}\n  size: ##\n", "\n+  size: "),
    other("pool.xml", "<db>\n<entry key=\"size\" value=\"##\"/>\n</db>\n", "\n+<entry key="),
    other("template.yaml", "db: @artifactId@\nsize: ##\n", "\n+size: "),
    other("token-service", "db size ##\n", "\n+db size "),
];

#[derive(Clone, Copy, PartialEq)]
enum Output {
    Diff,
    /// A diff, for content that has keys.
    DiffByKey,
    Content,
    /// The values of the keys.
    Values,
}

/// The commands that print content. The config `$G/$ID` has the versions 1 and 2 and a gray release in
/// the namespace `one`, and version 3 in `two`. `$ID` is also a file with version 4. `$FLAG` is empty
/// or `--reveal`. The last commands write.
const COMMANDS: [(&str, Output); 22] = [
    ("quorate config view $G/$ID $FLAG", Output::Content),
    ("quorate config view $G/$ID --json $FLAG", Output::Content),
    ("quorate config search $WORD -g $G $FLAG", Output::Content),
    ("quorate config history $G/$ID --key db $FLAG", Output::Values),
    ("quorate config diff $G/$ID $FLAG", Output::Diff),
    ("quorate config diff $G/$ID --json $FLAG", Output::Content),
    ("quorate config diff $G/$ID --revision $FIRST $FLAG", Output::Diff),
    ("quorate config diff $G/$ID -f $ID $FLAG", Output::Diff),
    ("quorate config diff one/$G/$ID --to two $FLAG", Output::Diff),
    ("quorate config diff --from one --to two -g $G $FLAG", Output::Diff),
    ("quorate config publish $G/$ID -f $ID --dry-run $FLAG", Output::Diff),
    ("quorate config set $G/$ID db.size=9 db.password=${SECRET} --dry-run $FLAG", Output::Values),
    ("quorate apply -f $ID -g $G --dry-run $FLAG", Output::Diff),
    ("quorate config revert $G/$ID --dry-run $FLAG", Output::Diff),
    ("quorate config restore -g $G --to $FIRST --dry-run $FLAG", Output::Diff),
    ("quorate config restore -g $G --from backup --dry-run $FLAG", Output::Diff),
    ("quorate config gray promote $G/$ID --tag t --dry-run $FLAG", Output::Diff),
    ("quorate config copy one/$G/$ID --to two --overwrite --dry-run $FLAG", Output::Diff),
    (
        "quorate config promote one/$G/$ID --to two --all --include-secrets --dry-run $FLAG",
        Output::DiffByKey,
    ),
    (
        "quorate config publish two/$G/$ID -f $ID.3 >&2
         quorate apply -f $ID -n two -g $G $FLAG",
        Output::Diff,
    ),
    (
        "quorate config publish two/$G/$ID -f $ID.3 >&2
         quorate config publish two/$G/$ID -f $ID --rollout none --wait --json >rollout
         quorate rollout show $(grep -o '\"id\": *[0-9]*' rollout | head -n 1 | tr -dc 0-9) $FLAG",
        Output::Diff,
    ),
    (
        "rm -f seen; quorate config watch two/$G/$ID $FLAG >seen &
         until [ -s seen ] || ! kill -0 $!; do
           for it in $ID.3 $ID; do quorate config publish two/$G/$ID -f $it >&2; done
         done
         kill $!; cat seen",
        Output::Diff,
    ),
];

/// Like [`COMMANDS`], for those that print only on a terminal.
const TERMINAL_COMMANDS: [(&str, Output); 1] = [(
    "echo n | EDITOR=\"cp $ID\" script -qec \"quorate config edit $G/$ID $FLAG\" /dev/null |
         tr -d '\\r'",
    Output::Diff,
)];

impl Sample {
    fn version(&self, number: u8) -> String {
        content(self.text, "").replace("##", &number.to_string())
    }

    fn group(&self) -> String {
        self.data_id.replace('.', "-")
    }
}

struct Stage {
    masked: MaskedCluster,
    home: tempfile::TempDir,
    /// The revision at which every config has its first version.
    first: u64,
}

impl Stage {
    async fn start(samples: &[Sample]) -> Self {
        let masked = MaskedCluster::start().await;
        let mut stage = Self { masked, home: tempfile::tempdir().unwrap(), first: 0 };
        stage.first = stage.publish(samples, "tenant=one", 1).await;
        stage.run("quorate backup backup").await;
        stage.publish(samples, "tenant=one", 2).await;
        stage.publish(samples, "tenant=one&tag=t", 5).await;
        stage.publish(samples, "tenant=two", 3).await;
        for it in samples {
            stage.write(it.data_id, &it.version(4));
            stage.write(&format!("{}.3", it.data_id), &it.version(3));
        }
        stage
    }

    /// Publishes a version of each config, and returns the last revision.
    async fn publish(&self, samples: &[Sample], query: &str, version: u8) -> u64 {
        let mut revision = 0;
        for it in samples {
            let path =
                format!("/nacos/v1/cs/configs?{query}&group={}&dataId={}", it.group(), it.data_id);
            let response = self.masked.publish("nacos", &path, &it.version(version)).await;
            assert_eq!(response.text(), "true", "{path}");
            revision = response.revision();
        }
        revision
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.home.path().join(name), text).unwrap();
    }

    /// Returns the standard output, and the standard error.
    async fn run(&self, line: &str) -> (String, String) {
        let variables = vec![
            ("QUORATE_SERVER", format!("http://{}", self.masked.auth.cluster.client(0).address())),
            ("QUORATE_TOKEN", self.masked.token("nacos").to_owned()),
            ("QUORATE_NAMESPACE", "one".to_owned()),
            ("NO_COLOR", "1".to_owned()),
            ("FIRST", self.first.to_string()),
        ];
        let output = Shell { directory: self.home.path(), variables }.run(line).await.output;
        (output.stdout, output.stderr)
    }

    async fn run_for(&self, sample: &Sample, line: &str, flag: &str) -> (String, String) {
        let (word, secret) =
            if sample.text.contains("@@") { (MARKER, MARKER) } else { ("size", "${PWD}") };
        let group = sample.group();
        let id = sample.data_id;
        self.run(&format!("G={group} ID={id} WORD={word} SECRET='{secret}' FLAG={flag}\n{line}"))
            .await
    }
}

type Commands = &'static [(&'static str, Output)];

fn commands_for(all: Commands, sample: &Sample) -> impl Iterator<Item = (&'static str, Output)> {
    let needs_keys = |it: Output| matches!(it, Output::DiffByKey | Output::Values);
    let has_keys = sample.has_keys;
    all.iter().copied().filter(move |(_, output)| has_keys || !needs_keys(*output))
}

#[tokio::test]
async fn commands_print_secrets_only_with_reveal() {
    check_with_secrets(&COMMANDS).await;
}

#[tokio::test]
async fn commands_print_content_without_secrets_as_text() {
    check_without_secrets(&COMMANDS).await;
}

#[tokio::test]
#[ignore = "system: needs script for a terminal"]
async fn confirmations_mask_only_content_with_secrets() {
    check_with_secrets(&TERMINAL_COMMANDS).await;
    check_without_secrets(&TERMINAL_COMMANDS).await;
}

async fn check_with_secrets(all: Commands) {
    let stage = Stage::start(&WITH_SECRET).await;
    let mut failures = Vec::new();
    for sample in &WITH_SECRET {
        for (line, output) in commands_for(all, sample) {
            let (stdout, stderr) = stage.run_for(sample, line, "").await;
            let is_diff = matches!(output, Output::Diff | Output::DiffByKey);
            let is_shown =
                if is_diff { stdout.contains(sample.in_diff) } else { !stdout.is_empty() };
            if !is_shown || stdout.contains(MARKER) || stderr.contains(MARKER) {
                failures.push(format!("{}: {line}\n{stdout}{stderr}", sample.data_id));
            }
        }
    }
    let sample = &WITH_SECRET[0];
    for (line, _) in commands_for(all, sample) {
        let (stdout, stderr) = stage.run_for(sample, line, "--reveal").await;
        if !stdout.contains(MARKER) {
            failures.push(format!("--reveal: {line}\n{stdout}{stderr}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

async fn check_without_secrets(all: Commands) {
    let stage = Stage::start(&WITHOUT_SECRET).await;
    let mut failures = Vec::new();
    for sample in &WITHOUT_SECRET {
        // A promotion treats every key with the name of a secret as one.
        for (line, output) in commands_for(all, sample).filter(|(_, it)| *it != Output::DiffByKey) {
            let (stdout, stderr) = stage.run_for(sample, line, "").await;
            let expected = if output == Output::Diff { sample.in_diff } else { "size" };
            if !stdout.contains(expected) || stdout.contains(PLACEHOLDER) {
                failures.push(format!("{}: {line}\n{stdout}{stderr}", sample.data_id));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn reads_stay_exact_and_lists_are_masked() {
    let stage = Stage::start(&WITH_SECRET).await;
    for sample in &WITH_SECRET {
        let (stdout, _) = stage.run_for(sample, "quorate config get $G/$ID", "").await;
        assert_eq!(stdout, sample.version(2));
        // The console sends no mask parameter.
        let key = format!("group={}&dataId={}", sample.group(), sample.data_id);
        let view = stage.masked.get("nacos", &format!("configs/view?namespace=one&{key}")).await;
        assert_eq!(view["content"], sample.version(2));
        let path = format!("/nacos/v1/cs/configs?tenant=one&{key}");
        assert_eq!(stage.masked.call("nacos", "GET", &path).await.text(), sample.version(2));
    }
    let mut grpc = GrpcClient::set_up(stage.masked.auth.cluster.nodes()[0].grpc()).await.unwrap();
    let md5 = Md5::compute(WITH_SECRET[0].version(2).as_bytes()).to_string();
    let held =
        json!({"tenant": "one", "group": "context-yaml", "dataId": "context.yaml", "md5": md5});
    let listen = json!({"listen": true, "configListenContexts": [held]});
    let response =
        grpc.request_as(stage.masked.token("nacos"), "ConfigBatchListenRequest", &listen);
    assert!(response.await.unwrap().is_success());
    for version in ["1", "2"] {
        let schema = json!({"properties": {"token": {"default": content("@@", version)}}});
        let tools = json!({"tools": [{"name": "t", "inputSchema": schema}]});
        let server =
            json!({"name": "s", "protocol": "stdio", "version": version, "toolSpec": tools});
        stage.write("server.json", &server.to_string());
        stage.run("quorate mcp publish server.json").await;
    }
    let url = content("http://127.0.0.1/?token=@@", "");
    stage.write("card.json", &json!({"name": "a", "version": "1", "url": url}).to_string());
    stage.run("quorate agent-card publish card.json").await;
    for line in [
        "quorate client show 127.0.0.1 --keys",
        "quorate mcp get s --json",
        "quorate mcp tools s --json",
        "quorate mcp diff s --from 1 --to 2 --json",
        "quorate agent-card get a",
    ] {
        let (stdout, stderr) = stage.run(line).await;
        assert!(
            stdout.contains(PLACEHOLDER) && !stdout.contains(MARKER),
            "{line}\n{stdout}{stderr}"
        );
        assert!(stage.run(&format!("{line} --reveal")).await.0.contains(MARKER), "{line}");
    }
    for line in [
        format!("printf '{MARKER}\\nnew\\n' | quorate config replace --dry-run"),
        format!("printf '{MARKER}\\nnew\\n' | quorate config replace --dry-run --json"),
        "quorate config delete context-yaml/context.yaml --dry-run --json".to_owned(),
        "quorate config import context.yaml -g context-yaml --dry-run --json".to_owned(),
        "quorate config history --json".to_owned(),
        "quorate config gray list --json".to_owned(),
    ] {
        let (stdout, stderr) = stage.run(&line).await;
        let output = stdout + &stderr;
        assert!(output.contains("context.yaml") && !output.contains(MARKER), "{line}\n{output}");
    }
}

#[tokio::test]
async fn export_names_exactly_the_files_with_secrets() {
    let stage = Stage::start(&WITH_SECRET).await;
    stage.publish(&WITHOUT_SECRET, "tenant=one", 1).await;
    let (_, stderr) = stage.run("mkdir .git; ! quorate config export tree").await;
    for (samples, is_named) in [(&WITH_SECRET[..], true), (&WITHOUT_SECRET[..], false)] {
        for it in samples {
            assert_eq!(stderr.contains(it.data_id), is_named, "{}: {stderr}", it.data_id);
        }
    }
}

#[tokio::test]
async fn search_prints_stored_line_number_or_none() {
    let stage = Stage::start(&WITH_SECRET).await;
    let (stdout, stderr) = stage.run(&format!("quorate config search {MARKER} --json")).await;
    let found: Value = serde_json::from_str(&stdout).unwrap();
    let rows = found.as_array().unwrap().iter();
    let place = |it: &Value| format!("{}:{}", it["dataId"].as_str().unwrap(), it["line"]);
    assert_eq!(
        Vec::from_iter(rows.map(place)).join(" "),
        "broken.yaml:2 comment.properties:1 context.yaml:2 db.xml:2 rotated.yaml:2 \
         store.db.password:1"
    );
    assert!(stderr.contains("pass --reveal"), "{stderr}");
    // The key is on the third line of the content, and on the second line of the view.
    for (user, place) in [("dev", "dev/g/app.yaml:3: "), ("viewer", "dev/g/app.yaml: ")] {
        let found = stage.masked.cli(user, "config search db.password -n dev -g g").await;
        assert!(found.stdout.contains(place), "{found:#?}");
    }
}
