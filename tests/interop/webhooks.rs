//! Webhook signatures, verified by the Python reference library of Standard Webhooks.

use serde_json::json;
use tokio::process::Command;

use crate::clients::{install_once, run, sources};
use crate::harness::deliver_through_faults;

const PACKAGE: &str = "standardwebhooks==1.0.0";

#[tokio::test]
#[ignore = "applications: 1,000 changes and two leader kills"]
async fn reference_library_verifies_every_webhook_request() {
    let python = install_once("standardwebhooks", async |directory| {
        let python = directory.join("bin/python");
        run(Command::new("python3").args(["-m", "venv"]).arg(&directory)).await?;
        let mut pip = Command::new(&python);
        run(pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", PACKAGE]))
            .await?;
        Ok(python)
    });
    let python = python.await;
    let deliveries = deliver_through_faults(1000, 2).await;
    let requests = deliveries.requests.iter();
    let requests: Vec<_> =
        requests.map(|it| json!({"headers": it.headers, "body": it.body})).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    let recorded = json!({"secret": deliveries.secret, "requests": requests});
    std::fs::write(file.path(), recorded.to_string()).unwrap();
    let mut verify = Command::new(python);
    let output =
        run(verify.arg(sources().join("verify_webhooks.py")).arg(file.path())).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), requests.len().to_string());
}
