//! Files that operating systems add to a directory of configurations.

use super::Cli;
use crate::harness::Cluster;

#[tokio::test]
async fn system_files_are_ignored_in_every_layout() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    for (root, directory, namespace) in
        [("tree", "tree/G/", "tree"), ("flat", "", "flat"), ("export", "A_GROUP/", "export")]
    {
        for name in ["a.yaml", "my-desktop.ini"] {
            cli.save(&format!("{root}/{directory}{name}"), "a: 1\n");
        }
        for name in [
            "desktop.ini",
            "Thumbs.db",
            "a.yaml:Zone.Identifier",
            "b\u{f03a}Zone.Identifier",
            "Icon\r",
            "@eaDir/a",
        ] {
            for parent in ["", directory] {
                cli.save(&format!("{root}/{parent}{name}"), "[.ShellClassInfo]\r\n");
            }
        }
        cli.save(&format!("{root}/$RECYCLE.BIN/S-1-5/$R1.yaml"), "a: 1\n");
        cli.ok(&format!("apply -f ~/{root} -n {namespace}")).await;
        let listed = cli.json(&format!("config list -n {namespace}")).await;
        let names: Vec<_> = listed.as_array().unwrap().iter().map(|it| &it["dataId"]).collect();
        assert_eq!(names, ["a.yaml", "my-desktop.ini"], "{root}");
    }
}

#[tokio::test]
async fn config_with_system_name_survives_prune_and_zip_export() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("dev/G/desktop.ini", "real").await;
    cli.save("tree/dev/G/a", "1");
    cli.ok("apply -f ~/tree --prune").await;
    cli.ok("config export ~/dev.zip -n dev").await;
    cli.ok("config import ~/dev.zip -n copy").await;
    assert_eq!(cli.ok("config get copy/G/desktop.ini").await, "real");
}
