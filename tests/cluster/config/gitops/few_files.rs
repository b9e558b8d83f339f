//! An `apply` without `--prune` reads only the configurations of its files.

use super::fixture::{Workspace, assert_contains};
use crate::cli::recording_proxy::RecordingProxy;
use crate::harness::quorate_with;

#[tokio::test]
async fn apply_requests_its_files_by_name_and_still_finds_conflicts() {
    let workspace = Workspace::start().await;
    workspace.publish("prod/G/other.yaml", "a: 1\n").await;
    // The names do not fit in one query.
    let names: Vec<_> = (0..20).map(|it| format!("prod/G/{}-{it:02}", "x".repeat(200))).collect();
    let tree = |content| {
        workspace.check_out(&names.iter().map(|it| (it.as_str(), content)).collect::<Vec<_>>())
    };
    assert_contains(&workspace.ok(&format!("apply -f {}", tree("1"))).await, "made 20 changes");

    let proxy = RecordingProxy::to(workspace.client()).await;
    let env = [("QUORATE_SERVER", proxy.url.as_str())];
    let output = quorate_with(&["apply", "-f", &tree("1")], &env, "").await;
    assert_eq!(output.stdout, "no changes\n", "{output:#?}");
    let requests = proxy.take_requests();
    for route in ["GET /quorate/v1/configs?", "GET /quorate/v1/applied?"] {
        let lists: Vec<_> = requests.iter().filter(|it| it.starts_with(route)).collect();
        assert!(lists.len() == 2 && lists.iter().all(|it| it.contains("&configs=G/")), "{lists:?}");
    }

    workspace.publish(&names[19], "by hand").await;
    let error = workspace.fails(&format!("apply -f {}", tree("2"))).await;
    assert!(error.contains(&names[19]) && !error.contains(&names[18]), "{error}");
}
