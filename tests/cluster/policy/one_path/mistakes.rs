//! Every recognized mistake with every command that can make it: the command and its dry run stop
//! before any write, name the file, the cause and the way to proceed, and that way works.

use quorate_core::model::history::MAX_VERSIONS;
use serde_json::Value;

use super::commands::Command;
use super::fixture::{ADDED, APP, Case, NEW, OLD, Site, check_all, pairs, write};
use crate::policy::caller::{Caller, GROUP};

const PLACEHOLDER: &str = "<quorate:masked>";
const GRAY_START: &str =
    "quorate config gray start app.yaml 'my configs/app.yaml' --tag red -n $NS --group=$GROUP";

/// A mistake in the content of [`APP`].
#[derive(Clone, Copy, Debug, PartialEq)]
enum Content {
    SyntaxError,
    ConflictMarkers,
    LfsPointer,
    Masked,
}

impl Content {
    const ALL: [Self; 4] =
        [Self::SyntaxError, Self::ConflictMarkers, Self::LfsPointer, Self::Masked];

    fn text(self) -> String {
        match self {
            Self::SyntaxError => "pool: [1000".to_owned(),
            Self::ConflictMarkers => {
                "<<<<<<< HEAD\npool: 1\n=======\npool: 1000\n>>>>>>> topic".to_owned()
            }
            Self::LfsPointer => format!(
                "version https://git-lfs.github.com/spec/v1\noid sha256:{}\nsize 12",
                "0".repeat(64)
            ),
            Self::Masked => format!("pool: {PLACEHOLDER}"),
        }
    }

    const fn cause(self) -> &'static str {
        match self {
            Self::SyntaxError => "yaml",
            Self::ConflictMarkers => "conflict marker",
            Self::LfsPointer => "LFS",
            Self::Masked => PLACEHOLDER,
        }
    }
}

/// A command line with a mistake.
struct Attempt {
    line: String,
    /// The file, the cause and the way to proceed, as the error has them.
    texts: Vec<String>,
    /// The line that follows that advice.
    corrected: String,
}

impl Attempt {
    fn forced(line: String, file: &str, cause: &str) -> Self {
        let texts = [file, cause, "--force"].map(str::to_owned).to_vec();
        Self { corrected: format!("{line} --force"), line, texts }
    }

    async fn assert_stops(&self, case: &Case<'_>) {
        let user = &case.site.developer;
        let mut runs = vec![case.run_without_effect(user, &self.line).await];
        let lacks_dry_run = ["config edit", "gray start", "config list"];
        if !lacks_dry_run.iter().any(|it| self.line.contains(it)) {
            runs.push(case.dry_run(user, &self.line).await);
        }
        for run in runs {
            for text in &self.texts {
                run.assert_fails_with(text);
            }
        }
    }

    async fn assert_stops_until_corrected(&self, case: &Case<'_>) {
        self.assert_stops(case).await;
        case.run(&case.site.developer, &self.corrected).await.assert_succeeds();
    }
}

/// Returns the line with which a command publishes `content`.
async fn line_with(case: &Case<'_>, command: Command, content: &str) -> String {
    case.write_file(&format!("my configs/{APP}"), content);
    let line = command.line();
    if command == Command::Copy {
        write(&case.admin, "source", &[(APP, content)]).await;
        return line.replace("staging/G", "$NS/source");
    }
    if command == Command::GrayPromote {
        case.start_gray_release(content).await;
    }
    line.replace("'sed -i s/1/1000/'", r#"'cp "my configs/app.yaml"'"#)
}

#[tokio::test]
async fn mistake_in_content_stops_every_command_until_forced() {
    let site = Site::start().await;
    let commands = [
        Command::Publish,
        Command::Edit,
        Command::Create,
        Command::Copy,
        Command::Import,
        Command::Apply,
        Command::GrayPromote,
    ];
    check_all(pairs(&Content::ALL, &commands), async |(mistake, command)| {
        let case = site.case().await;
        let content = mistake.text();
        let line = line_with(&case, command, &content).await;
        let data_id = if command == Command::Create { ADDED } else { APP };
        if (mistake, command) == (Content::SyntaxError, Command::Create) {
            // No version parses, so the file may be a template.
            case.run(&site.developer, &line).await.assert_succeeds().assert_prints("warning");
        } else {
            let attempt = Attempt::forced(line, ".yaml", mistake.cause());
            attempt.assert_stops_until_corrected(&case).await;
        }
        assert_eq!(case.admin.read(case.group, data_id).await, Some(content));
    })
    .await;

    check_all(Content::ALL, async |mistake| {
        let case = site.case().await;
        case.write_file(&format!("my configs/{APP}"), &mistake.text());
        let attempt = Attempt::forced(GRAY_START.to_owned(), APP, mistake.cause());
        attempt.assert_stops_until_corrected(&case).await;
    })
    .await;

    // These commands keep the syntax, and take only a value from the user.
    check_all([Command::Set, Command::Replace], async |command| {
        let case = site.case().await;
        let line = command.line().replace("1000", &format!("'{PLACEHOLDER}'"));
        Attempt::forced(line, APP, PLACEHOLDER).assert_stops_until_corrected(&case).await;
        assert!(case.admin.read(case.group, APP).await.unwrap().contains(PLACEHOLDER));
    })
    .await;
}

#[tokio::test]
async fn template_stays_editable_and_undo_restores_any_content() {
    let site = Site::start().await;
    let commands = [
        Command::Publish,
        Command::Edit,
        Command::Copy,
        Command::Import,
        Command::Apply,
        Command::GrayPromote,
    ];
    check_all(commands, async |command| {
        let case = site.case().await;
        write(&case.admin, case.group, &[(APP, "version: @project.version@\n")]).await;
        let edited = "version: @project.version@\npool: 2\n";
        let line = line_with(&case, command, edited).await;
        case.run(&site.developer, &line).await.assert_succeeds();
        assert_eq!(case.admin.read(case.group, APP).await.as_deref(), Some(edited));
    })
    .await;

    let undos = ["revert --revision $LAST", "restore --to $BROKEN"];
    check_all(pairs(&Content::ALL, &undos), async |(mistake, undo)| {
        let case = site.case().await;
        let broken = write(&case.admin, case.group, &[(APP, &mistake.text())]).await;
        let last = write(&case.admin, case.group, &[(APP, OLD)]).await;
        let line = format!("BROKEN={broken} LAST={last}; quorate config {undo} -n $NS");
        case.run(&site.developer, &line).await.assert_succeeds();
        assert_eq!(case.admin.read(case.group, APP).await, Some(mistake.text()));
    })
    .await;
}

/// Creates a namespace with a display name, and returns a caller that takes the name for an ID.
async fn create_named_namespace(case: &Case<'_>) -> Caller {
    let id = format!("{}-id", case.namespace());
    let name = format!("Shop-{}", case.namespace());
    let path = format!("/nacos/v1/console/namespaces?customNamespaceId={id}&namespaceName={name}");
    assert_eq!(case.admin.send("POST", &path, &Value::Null).await.text(), "true");
    Caller::new(case.site.auth.cluster.client(0), name.leak()).with_token(&case.site.admin)
}

#[tokio::test]
async fn wrong_place_stops_every_command_unless_it_is_in_use() {
    let site = Site::start().await;
    let commands = [
        Command::Publish,
        Command::Create,
        Command::Promote,
        Command::Copy,
        Command::Import,
        Command::Apply,
    ];
    check_all(commands, async |command| {
        let case = site.case().await;
        let literal = create_named_namespace(&case).await;
        let line = command.line().replace("$NS", literal.namespace);
        let data_id = if command == Command::Create { ADDED } else { APP };
        let mut attempt = Attempt::forced(line, literal.namespace, "display name");
        attempt.texts.push(format!("{}-id", case.namespace()));
        attempt.assert_stops(&case).await;
        assert_eq!(literal.read(GROUP, data_id).await, None);
        case.run(&site.developer, &attempt.corrected).await.assert_succeeds();
        assert!(literal.read(GROUP, data_id).await.is_some());
        let next = format!("echo 'a: 1' | quorate config publish b.yaml -n {}", literal.namespace);
        case.run(&site.developer, &next).await.assert_succeeds();
    })
    .await;

    check_all(["publish", "create"], async |verb| {
        let case = site.case().await;
        let line = |data_id: &str| {
            format!("quorate config {verb} staging/{data_id} 'my configs/app.yaml' -n $NS")
        };
        let texts =
            ["is a namespace ID", "staging/DEFAULT_GROUP/app.yaml"].map(str::to_owned).to_vec();
        let corrected = line(APP).replace("staging/", "$NS/staging/");
        Attempt { line: line(APP), texts, corrected }.assert_stops_until_corrected(&case).await;
        assert_eq!(case.admin.read("staging", APP).await.as_deref(), Some(NEW));
        case.run(&site.developer, &line(ADDED)).await.assert_succeeds();
    })
    .await;
}

/// A mistake that only one command can make.
#[derive(Clone, Copy, Debug)]
enum Guess {
    NoSelection,
    BesidePair,
    Leftover,
    LostHistory,
    ShortRecords,
}

impl Guess {
    async fn prepare(self, case: &Case<'_>) -> Attempt {
        let texts = |texts: [&str; 3]| texts.map(str::to_owned).to_vec();
        match self {
            Self::NoSelection => Attempt {
                line: Command::Promote.line().replace(" --key pool", ""),
                texts: texts([APP, "no key of", "--key KEY, or pass --all"]),
                corrected: Command::Promote.line(),
            },
            Self::BesidePair => {
                let staging = Caller::new(case.site.auth.cluster.client(0), "staging");
                let source = [("shop-staging.yaml", NEW)];
                write(&staging.with_token(&case.site.admin), case.group, &source).await;
                let paired = format!("shop-{}.yaml", case.namespace());
                write(&case.admin, case.group, &[(&paired, OLD)]).await;
                let promote = "quorate config promote staging/$GROUP/shop-staging.yaml --all";
                Attempt {
                    line: format!("{promote} --to $NS"),
                    texts: texts([&paired, "would be created beside", "name it as the target"]),
                    corrected: format!("{promote} $NS/$GROUP/shop-staging.yaml"),
                }
            }
            Self::Leftover => {
                write(&case.admin, case.group, &[(ADDED, "url: http://h/?pool=1\n")]).await;
                Attempt::forced(Command::Replace.line(), ADDED, "the old value would stay")
            }
            Self::LostHistory => {
                Command::GrayPromote.prepare(case).await;
                for version in 0..=MAX_VERSIONS {
                    write(&case.admin, case.group, &[(APP, &format!("later: {version}"))]).await;
                }
                Attempt::forced(Command::GrayPromote.line(), APP, "the history no longer has")
            }
            Self::ShortRecords => {
                let line = "quorate config list --unused 30d -n $NS".to_owned();
                Attempt::forced(line, "30d", "they began at 20")
            }
        }
    }
}

#[tokio::test]
async fn guess_stops_its_command_until_the_user_decides() {
    let site = Site::start().await;
    let guesses = [
        Guess::NoSelection,
        Guess::BesidePair,
        Guess::Leftover,
        Guess::LostHistory,
        Guess::ShortRecords,
    ];
    check_all(guesses, async |guess| {
        let case = site.case().await;
        guess.prepare(&case).await.assert_stops_until_corrected(&case).await;
    })
    .await;
}

#[tokio::test]
async fn error_names_everything_that_force_would_accept() {
    let site = Site::start().await;
    let case = site.case().await;
    let promote = line_with(&case, Command::GrayPromote, &Content::Masked.text()).await;
    write(&case.admin, case.group, &[(APP, "pool: 1\nlater: true"), (ADDED, "url: h/1")]).await;
    let replace = Command::Replace.line().replace("1000", &format!("'{PLACEHOLDER}'"));
    for (line, other) in [(replace, "url has the text"), (promote, "would replace that change")] {
        let causes = [other, "masked view"];
        case.assert_rejected(&site.developer, &line, &causes).await;
        let forced = case.dry_run(&site.developer, &format!("{line} --force")).await;
        forced.assert_succeeds().assert_prints(causes[0]).assert_prints(causes[1]);
    }

    let copy = Command::Copy.line().replace("--overwrite", "--force");
    case.run_without_effect(&site.developer, &copy).await.assert_fails_with("--overwrite");
}
