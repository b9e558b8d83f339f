//! Exports and applies that meet flat directories, links, parts of a tree and other teams' files.

use std::fs;
use std::os::unix::fs::symlink;

use super::fixture::{EXPORT, ExportSite, assert_names};

#[tokio::test]
async fn export_turns_no_configuration_directory_into_tree() {
    let site = ExportSite::start().await;
    site.write("flat/a.yaml", "a: 1\n");
    site.ok("apply -f ~/flat -n flat -g G").await;
    site.publish("b.yaml", "b: 1\n").await;
    site.ok(EXPORT).await;
    for (target, file) in [
        ("flat -n flat -g G --force", "a.yaml"),
        ("flat -n public", "a.yaml"),
        ("tree/flat", "G/a.yaml"),
        ("tree/flat/G", "a.yaml"),
    ] {
        let error = site.fails(&format!("config export ~/{target}")).await;
        assert_names(&error, &[&format!("has the configuration {file},")], &[]);
    }

    site.publish("README.md", "text").await;
    for file in ["README.md", "pom.xml", "docker-compose.yml", "docs/a.yaml"] {
        site.write(&format!("repository/{file}"), "a: 1\n");
    }
    site.ok("config export ~/repository").await;
    // It is a tree now.
    site.write("repository/a.yaml", "a: 1\n");
    site.ok("config export ~/repository").await;
}

#[tokio::test]
async fn export_changes_no_other_environment_through_link() {
    for (place, target) in [("/G/c.yaml", "shared/G/c.yaml"), ("/G", "shared/G"), ("", "shared")] {
        let site = ExportSite::start().await;
        site.write("shared/G/c.yaml", "a: 1\n");
        let links = ["public", "prod"].map(|it| site.path(&format!("tree/{it}{place}")));
        for link in &links {
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            symlink(site.path(target), link).unwrap();
        }
        let export = format!("{EXPORT} -n public");
        site.ok("apply -f ~/tree").await;
        site.ok(&export).await;
        site.publish("new.yaml", "b: 1\n").await;
        if place.ends_with(".yaml") {
            site.ok(&export).await;
        } else {
            assert_names(&site.fails(&export).await, &["also change prod/G/new.yaml"], &[]);
        }
        site.publish("c.yaml", "a: 2\n").await;
        assert_names(&site.fails(&export).await, &["also change prod/G/c.yaml"], &[]);

        site.write("next", "a: 2\n");
        site.ok("config publish prod/G/c.yaml -f ~/next").await;
        site.ok(&format!("{EXPORT} c.yaml")).await;
        fs::remove_file(&links[1]).unwrap();
        site.publish("c.yaml", "a: 3\n").await;
        site.ok(&export).await;
        assert_eq!(site.read("shared/G/c.yaml"), "a: 3\n");
    }
}

#[tokio::test]
async fn problems_outside_selected_groups_stop_nothing() {
    let site = ExportSite::start().await;
    let shop = "apply -f ~/tree -n prod -g shop --prune";
    site.write("tree/prod/shop/a.yaml", "a: 1\n");
    site.write("tree/prod/shop/oops.yaml", "a: 1\n");
    site.ok(shop).await;
    fs::rename(site.path("tree/prod/shop/oops.yaml"), site.path("tree/prod/oops.yaml")).unwrap();
    site.write("tree/prod/cart/empty.yaml", "");
    site.write("tree/prod/cart/deep/a.yaml", "a: 1\n");
    assert_names(&site.fails("apply -f ~/tree").await, &["prod/oops.yaml: misplaced"], &[]);
    site.write("tree/about.toml", "['prod/cart/a']\ntpye = 'x'\n['prod/cart/deep/a.yaml']\n");
    let reported = ["ignored prod/oops.yaml", "prod/shop/oops.yaml not deleted"];
    assert_names(&site.ok(shop).await, &reported, &["cart"]);
    assert_names(&site.fails("apply -f ~/tree -g cart").await, &["tpye"], &[]);

    // These can be the team's own mistakes.
    site.write("tree/about.toml", "[unmanged]\npatterns = ['*/*/a.yaml']\n");
    assert_names(&site.fails(shop).await, &["invalid", "about.toml"], &[]);
    site.write("tree/about.toml", "");
    site.write("tree/shop/b.yaml", "a: 1\n");
    assert_names(&site.fails("apply -f ~/tree -g shop").await, &["shop/b.yaml: misplaced"], &[]);
}

#[tokio::test]
async fn part_of_tree_does_not_go_to_default_name() {
    let site = ExportSite::start().await;
    let file = "apply -f ~/tree/prod/A_GROUP/a.yaml";
    site.write("tree/prod/A_GROUP/a.yaml", "a: 1\n");
    // Nothing shows that these are trees.
    for about in ["accepted = ['MIT']", "['flat.yaml']\napp = 'shop'"] {
        site.write("tree/about.toml", about);
        assert_names(&site.ok(&format!("{file} --dry-run")).await, &["public/DEFAULT_GROUP"], &[]);
    }
    site.write("tree/about.toml", "['prod/A_GROUP/a.yaml']\napp = 'shop'");
    for (line, flags) in [
        (file, "--namespace prod --group A_GROUP"),
        (&format!("{file} -n dev --dry-run"), "--namespace dev --group A_GROUP --dry-run"),
        ("apply -f ~/tree/prod/A_GROUP -g H", "--namespace prod --group H"),
        ("apply -f ~/tree/prod", "prod --namespace prod"),
    ] {
        assert_names(&site.fails(line).await, &[flags], &[]);
    }
    site.ok(&format!("{file} -n public -g DEFAULT_GROUP")).await;

    fs::remove_file(site.path("tree/about.toml")).unwrap();
    site.ok(EXPORT).await;
    site.fails(file).await;
    site.ok("apply -f ~/tree/public/DEFAULT_GROUP/a.yaml").await;
}

#[tokio::test]
async fn part_of_tree_does_not_go_to_inherited_namespace() {
    let mut site = ExportSite::start().await;
    site.write("tree/about.toml", "['staging/shop/a.yaml']\napp = 'shop'");
    site.write("tree/staging/shop/a.yaml", "a: 1\n");
    site.write("tree/keys.properties", "b=1\n");
    site.write("loose/c.yaml", "c: 1\n");
    let error = site.fails("config import ~/tree/staging/shop").await;
    assert_names(&error, &["config import", "--namespace staging --group shop"], &[]);

    site.namespace = "prod";
    for command in ["apply -f", "config import"] {
        for part in ["staging", "staging/shop -g shop"] {
            let line = format!("{command} ~/tree/{part} --dry-run");
            let error = site.fails(&line).await;
            assert_names(&error, &["would go to prod", "--namespace staging"], &[]);
            assert_names(&site.ok(&format!("{line} -n prod")).await, &["prod/shop/a.yaml"], &[]);
        }
        site.ok(&format!("{command} ~/loose --dry-run")).await;
    }
    site.fails("apply -f ~/tree/staging/shop/a.yaml -g shop").await;
    site.ok("config import ~/tree/keys.properties").await;

    site.namespace = "staging";
    let output = site.ok("apply -f ~/tree/staging/shop -g shop").await;
    assert_names(&output, &["staging/shop/a.yaml"], &[]);
}

#[tokio::test]
async fn part_of_tree_is_recognized_by_its_group_on_server() {
    let site = ExportSite::start().await;
    site.write("tree/prod/shop/a.yaml", "a: 1\n");
    site.ok("apply -f ~/tree").await;
    site.write("tree/prod/shop/new.yaml", "b: 1\n");
    for line in [
        "apply -f ~/tree/prod/shop/a.yaml",
        "apply -f ~/tree/prod/shop/new.yaml",
        "apply -f ~/tree/prod/shop",
        "apply -f ~/tree/prod/shop -n prod",
        "config import ~/tree/prod/shop",
    ] {
        assert_names(&site.fails(line).await, &["--namespace prod --group shop"], &[]);
    }
    site.ok("apply -f ~/tree/prod/shop -n public -g G").await;

    for directory in ["src/main/resources", "deploy/prod", "prod/resources", "a+b/c"] {
        site.write(&format!("{directory}/app.yaml"), "a: 1\n");
        let output = site.ok(&format!("apply -f ~/{directory} --dry-run")).await;
        assert_names(&output, &["public/DEFAULT_GROUP/app.yaml"], &["has not been created"]);
    }
}
