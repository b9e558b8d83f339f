//! Password and secret files: generating them, and warnings about stray whitespace.

use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

use crate::auth::fixture::{admin_command, log_in};
use crate::harness::{Cluster, Options, READY_TIMEOUT, quorate, wait_until};

#[tokio::test]
async fn stray_whitespace_is_reported_and_kept() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    std::fs::write(path, "Blue-Harbor-42-North \n").unwrap();
    let options = Options::default().long_write_deadline().with("--auth", "enforce");
    let options = options.with("--first-password-file", path).with("--cluster-secret-file", path);
    let cluster = Cluster::start_with(1, &options).await;
    for setting in ["first_password_file", "cluster_secret_file"] {
        let warning = format!("{setting} starts or ends with whitespace");
        wait_until(&warning, READY_TIMEOUT, async || cluster.nodes()[0].log().find(&warning)).await;
    }
    assert!(!cluster.nodes()[0].log().contains("Harbor"));
    assert!(log_in(cluster.client(0), "nacos", "Blue-Harbor-42-North%20").await.is_some());

    for (user, content, is_stray) in [
        ("space", "Blue-Harbor-42 \n", true),
        ("blank", "Blue-Harbor-42\n   \n", true),
        ("lines", "Blue-Harbor-42\n# note\n", true),
        ("clean", "\u{feff}Blue Harbor 42\r\n\r\n", false),
    ] {
        std::fs::write(path, content).unwrap();
        let output = admin_command(&cluster, &["user", "add", user, "--password-file", path]).await;
        let is_warned = output.stderr.contains(&format!("warning: the password in {path}"));
        assert!(output.success && is_warned == is_stray, "{user}: {}", output.stderr);
    }
}

#[tokio::test]
async fn init_secrets_generates_only_missing_files_and_updates_the_copies() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [source, copies] = directories.each_ref().map(tempfile::TempDir::path);
    let args = ["init-secrets", source.to_str().unwrap(), "--copy-to", copies.to_str().unwrap()];
    let read = |directory: &Path| {
        ["cluster-secret", "first-password"].map(|name| {
            let path = directory.join(name);
            assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600, "{name}");
            std::fs::read_to_string(path).unwrap()
        })
    };
    let output = quorate(&args).await.expect_success();
    assert!(read(source).iter().all(|it| it.len() >= 24 && !output.contains(it.as_str())));
    assert_eq!(read(copies), read(source));

    let [_, password] = read(source);
    std::fs::remove_file(source.join("first-password")).unwrap();
    let secret = source.join("cluster-secret");
    std::fs::write(&secret, "a secret of all nodes\n").unwrap();
    quorate(&args).await.expect_success();
    assert_eq!(read(copies), ["a secret of all nodes\n".to_owned(), password]);
    assert_eq!(read(source), read(copies));

    let before = read(source);
    std::fs::write(source.join("first-password"), "\r\n").unwrap();
    quorate(&args).await.expect_success();
    assert_eq!(read(source), before, "a blank file counts as missing");

    std::fs::remove_file(&secret).unwrap();
    symlink("missing", &secret).unwrap();
    let error = quorate(&args).await.expect_failure();
    assert!(error.contains("cannot read") && secret.is_symlink(), "{error}");
}
