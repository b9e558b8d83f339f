//! One node, and a directory with the tree `tree`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::harness::{Cluster, CommandOutput, Key, Options, quorate_with};

pub(super) const EXPORT: &str = "config export ~/tree";

pub(super) struct ExportSite {
    cluster: Cluster,
    home: TempDir,
    /// The `PATH` of the commands.
    pub(super) programs: String,
    /// Their `QUORATE_NAMESPACE`. An empty one counts as unset.
    pub(super) namespace: &'static str,
}

impl ExportSite {
    pub(super) async fn start() -> Self {
        let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
        cluster.wait_for_feature_level().await;
        Self {
            cluster,
            home: tempfile::tempdir().unwrap(),
            programs: "/nonexistent".to_owned(),
            namespace: "",
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(super) fn write(&self, name: &str, content: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(super) fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.path(name)).unwrap().permissions().mode() & 0o777
    }

    /// Returns every file with its content, and every directory.
    pub(super) fn snapshot(&self) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
        fn add(path: &Path, all: &mut BTreeMap<PathBuf, Option<Vec<u8>>>) {
            all.insert(path.to_owned(), fs::read(path).ok());
            for entry in fs::read_dir(path).into_iter().flatten() {
                add(&entry.unwrap().path(), all);
            }
        }
        let mut all = BTreeMap::new();
        add(self.home.path(), &mut all);
        all
    }

    /// Runs a command in which `~` stands for the directory.
    async fn run(&self, line: &str, input: &str) -> CommandOutput {
        let home = self.home.path().to_str().unwrap();
        let words: Vec<_> = line.split(' ').map(|it| it.replace('~', home)).collect();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let server = format!("http://{}", self.cluster.client(0).address());
        let variables = [
            ("QUORATE_SERVER", server.as_str()),
            ("PATH", self.programs.as_str()),
            ("QUORATE_NAMESPACE", self.namespace),
        ];
        quorate_with(&words, &variables, input).await
    }

    /// Runs a command that must succeed, and returns both of its outputs.
    pub(super) async fn ok(&self, line: &str) -> String {
        let output = self.run(line, "").await;
        assert!(output.success, "{line}: {output:#?}");
        output.stderr + &output.stdout
    }

    /// Runs a command that must exit with 1 and change no file, and returns its error.
    pub(super) async fn fails(&self, line: &str) -> String {
        let before = self.snapshot();
        let output = self.run(line, "").await;
        assert_eq!(output.code, Some(1), "{line}: {output:#?}");
        assert!(self.snapshot() == before, "{line} changed a file: {output:#?}");
        output.stderr
    }

    /// Publishes `public/G/NAME`. Flags can follow the name.
    pub(super) async fn publish(&self, name: &str, content: &str) {
        self.run(&format!("config publish public/G/{name}"), content).await.expect_success();
    }

    /// Publishes more versions of `public/G/NAME` than the history keeps.
    pub(super) async fn overflow_history(&self, name: &str) {
        let key = Key { group: "G".to_owned(), data_id: name.to_owned() };
        for version in 0..105 {
            let content = format!("version: {version}\n");
            self.cluster.client(0).publish(&key, &content).await.acknowledged();
        }
    }
}

/// Checks that the output has all of `present`, and none of `absent`.
#[track_caller]
pub(super) fn assert_names(output: &str, present: &[&str], absent: &[&str]) {
    for text in present {
        assert!(output.contains(text), "{text:?} is not in:\n{output}");
    }
    for text in absent {
        assert!(!output.contains(text), "{text:?} is in:\n{output}");
    }
}
