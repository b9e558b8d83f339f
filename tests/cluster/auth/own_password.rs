//! `quorate user password` for a user who is not an administrator.

use super::fixture::{AuthCluster, PASSWORD, log_in};
use crate::harness::quorate_with;

#[tokio::test]
async fn user_changes_only_own_password() {
    const NEW: &str = "new &=+% password";
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    let server = format!("http://{}", client.address());
    let run = async |line: &str| {
        let words: Vec<_> = line.split(' ').chain(["--server", server.as_str()]).collect();
        quorate_with(&words, &[("QUORATE_TOKEN", auth.token("dev"))], NEW).await
    };
    for (line, expected) in [
        ("user password dev --generate", "--generate needs an administrator"),
        ("user password dev --overlap 1h", "--overlap needs an administrator"),
        ("user password one", "permission denied"),
    ] {
        let error = run(line).await.expect_failure();
        assert!(error.contains(expected), "{line}: {error}");
    }
    assert!(log_in(client, "one", PASSWORD).await.is_some());

    let output = run("user password dev --password-stdin").await;
    assert!(output.stderr.contains("run `quorate login`"), "{output:#?}");
    assert_eq!(output.expect_success(), "changed the password of user \"dev\"\n");
    assert!(log_in(client, "dev", PASSWORD).await.is_none());
    let login = ["login", "dev", "--password-stdin", "--server", server.as_str()];
    quorate_with(&login, &[], NEW).await.expect_success();
}
