//! Backups and exports to standard output, pipes, devices and symbolic links.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::process::{Output, Stdio};

use rustix::pty::{self, OpenptFlags};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::harness::{Cluster, Key, Options, QUORATE, clear_quorate_env, quorate};

/// A node with one config, and an empty working directory for the commands.
struct BackupFixture {
    cluster: Cluster,
    dir: TempDir,
}

impl BackupFixture {
    async fn start() -> Self {
        let cluster = Cluster::start_standalone(&Options::default()).await;
        cluster.client(0).publish(&Key::new("k"), "content").await.acknowledged();
        Self { cluster, dir: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Prepares a shell command line, in which `quorate` connects to the node.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        clear_quorate_env(command.as_std_mut());
        command.args(["-c", &format!("quorate() {{ '{QUORATE}' \"$@\"; }}; {line}")]);
        command.env("QUORATE_SERVER", self.cluster.client(0).address().to_string());
        command.env("XDG_CONFIG_HOME", self.dir.path()).current_dir(self.dir.path());
        command.stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
        command
    }

    async fn succeed(&self, line: &str) -> Output {
        let output = self.command(line).output().await.unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        output
    }

    /// Runs a command that must exit with 1, and returns its error.
    async fn fail(&self, line: &str, stdout: impl Into<Stdio>) -> String {
        let child = self.command(line).stdout(stdout).spawn().unwrap();
        let output = child.wait_with_output().await.unwrap();
        assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    async fn assert_is_backup(&self, name: &str) {
        let summary = quorate(&["backup", "verify", self.path(name).to_str().unwrap()]).await;
        assert!(summary.expect_success().contains("1 configurations"));
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir.path()).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

#[tokio::test]
async fn backup_streams_with_summary_on_standard_error() {
    let fixture = BackupFixture::start().await;
    for line in [
        "quorate backup - > saved",
        "quorate backup --out - | cat > saved",
        "quorate backup /dev/fd/1 > saved",
        "quorate backup /dev/fd/1 | cat > saved",
        "quorate backup /dev/fd/3 3> saved",
        "quorate backup saved > saved",
        "mkfifo pipe; cat pipe > saved & quorate backup pipe && wait && test -p pipe && rm pipe",
    ] {
        let output = fixture.succeed(line).await;
        let summary = String::from_utf8(output.stderr).unwrap();
        assert!(output.stdout.is_empty() && summary.contains(": revision"), "{line}: {summary}");
        assert_eq!(fixture.names(), ["saved"], "{line}");
        fixture.assert_is_backup("saved").await;
        fs::remove_file(fixture.path("saved")).unwrap();
    }
    let output = fixture.succeed("quorate backup - --stale --json").await;
    let summary: Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(summary["sizeBytes"], output.stdout.len(), "{summary}");
    assert!(summary["stale"].is_object() && summary["file"] == "-", "{summary}");
    // Devices are named by descriptor, so that a regression cannot replace a file in /dev.
    fixture.succeed("quorate backup /dev/fd/3 3> /dev/null").await;
    fixture.succeed("quorate backup - > /dev/null 2>&1").await;
    fixture.succeed("quorate backup ./-").await;
    fixture.assert_is_backup("-").await;
}

#[tokio::test]
async fn backup_fails_unless_stream_gets_it_intact() {
    let fixture = BackupFixture::start().await;
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let error = fixture.fail("quorate backup -", writer).await;
    assert!(error.contains("cannot write standard output"), "{error}");

    fixture.fail("quorate backup - > mixed 2>&1", Stdio::null()).await;
    assert!(fs::read_to_string(fixture.path("mixed")).unwrap().contains("also standard error"));

    let controller = pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    pty::grantpt(&controller).unwrap();
    pty::unlockpt(&controller).unwrap();
    let name = pty::ptsname(&controller, Vec::new()).unwrap().into_string().unwrap();
    let flags = rustix::fs::OFlags::WRONLY | rustix::fs::OFlags::NOCTTY;
    let terminal = rustix::fs::open(&name, flags, rustix::fs::Mode::empty()).unwrap();
    for error in [
        fixture.fail(&format!("quorate backup {name}"), Stdio::null()).await,
        fixture.fail("quorate backup -", terminal).await,
    ] {
        assert!(error.contains("is a terminal"), "{error}");
    }
}

#[tokio::test]
async fn corrupt_download_fails_and_replaces_no_file() {
    let fixture = BackupFixture::start().await;
    fs::write(fixture.path("old"), "old").unwrap();
    symlink("old", fixture.path("link")).unwrap();
    // The node verifies a snapshot before it retains it, so damage the one that awaits download.
    let node = fixture.cluster.client(0).address();
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = proxy.local_addr().unwrap();
    let backups = fixture.cluster.nodes()[0].data_dir().join("backup");
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (client, _) = proxy.accept().await.unwrap();
            let node = tokio::net::TcpStream::connect(node).await.unwrap();
            connections.spawn(damage_before_download(client, node, backups.clone()));
        }
    });
    for out in ["-", "link"] {
        let line = format!("quorate backup {out} --server {server}");
        let error = fixture.fail(&line, Stdio::null()).await;
        assert!(error.contains("is corrupt near byte"), "{error}");
    }
    assert_eq!(fs::read_to_string(fixture.path("link")).unwrap(), "old");
    assert_eq!(fixture.names(), ["link", "old"]);
}

/// Forwards a connection, and damages the files in `backups` when it carries a download request.
async fn damage_before_download(
    client: tokio::net::TcpStream,
    node: tokio::net::TcpStream,
    backups: PathBuf,
) -> std::io::Result<()> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let (mut requests, mut to_client) = client.into_split();
    let (mut responses, mut to_node) = node.into_split();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { tokio::io::copy(&mut responses, &mut to_client).await });
    let mut request = Vec::new();
    while requests.read_buf(&mut request).await? > 0 {
        if request.starts_with(b"GET /quorate/v1/backup?") {
            for entry in fs::read_dir(&backups)? {
                File::options().write(true).open(entry?.path())?.write_all_at(b"damage", 60)?;
            }
        }
        to_node.write_all(&std::mem::take(&mut request)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn backup_replaces_target_of_symbolic_link() {
    let fixture = BackupFixture::start().await;
    fs::create_dir(fixture.path("sub")).unwrap();
    fs::write(fixture.path("old"), "old").unwrap();
    fs::set_permissions(fixture.path("old"), fs::Permissions::from_mode(0o644)).unwrap();
    symlink("../old", fixture.path("sub/relative")).unwrap();
    symlink(fixture.path("sub/relative"), fixture.path("chain")).unwrap();
    symlink("new", fixture.path("sub/dangling")).unwrap();
    for (link, target) in [("chain", "old"), ("sub/dangling", "sub/new")] {
        let output = fixture.succeed(&format!("quorate backup {link}")).await;
        assert!(String::from_utf8(output.stdout).unwrap().contains("state hash"));
        assert!(fixture.path(link).is_symlink() && fixture.path("sub/relative").is_symlink());
        assert_eq!(fixture.path(target).metadata().unwrap().permissions().mode() & 0o777, 0o600);
        fixture.assert_is_backup(target).await;
    }
    symlink("loop", fixture.path("loop")).unwrap();
    symlink("sub", fixture.path("directory")).unwrap();
    for (link, expected) in [("loop", "symbolic links"), ("directory", "is a directory")] {
        let error = fixture.fail(&format!("quorate backup {link}"), Stdio::null()).await;
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(fixture.names(), ["chain", "directory", "loop", "old", "sub"]);
}

#[tokio::test]
async fn other_commands_write_only_their_data_to_standard_output() {
    let fixture = BackupFixture::start().await;
    for out in ["-", "/dev/fd/1"] {
        let output = fixture.succeed(&format!("quorate config export {out} > saved.zip")).await;
        assert!(String::from_utf8(output.stderr).unwrap().contains("exported 1 configuration"));
        fixture.succeed("quorate config import saved.zip --dry-run").await;
        fixture.succeed(&format!("quorate encryption keygen --out {out} > key")).await;
        assert_eq!(fs::read_to_string(fixture.path("key")).unwrap().split_whitespace().count(), 2);
        assert_eq!(fixture.names(), ["key", "saved.zip"]);
    }
}

#[tokio::test]
#[ignore = "system: needs root to create a loop device"]
async fn backup_refuses_block_device() {
    let fixture = BackupFixture::start().await;
    fs::write(fixture.path("image"), vec![0; 1 << 20]).unwrap();
    // The copy of the device file keeps a regression from replacing the one in /dev.
    let line = r#"device=$(losetup --find --show image) || exit 2
        cp -a "$device" device
        quorate backup device; named=$?
        quorate backup - > "$device"; redirected=$?
        losetup --detach "$device"
        exit $((named & redirected))"#;
    let errors = fixture.fail(line, Stdio::null()).await;
    assert_eq!(errors.matches("is a block device").count(), 2, "{errors}");
    assert!(fixture.path("device").metadata().unwrap().file_type().is_block_device());
    assert!(fs::read(fixture.path("image")).unwrap().iter().all(|byte| *byte == 0));
}
