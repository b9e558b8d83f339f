//! Tests that run their own executable again must name a test that exists. A filter that matches
//! nothing exits with 0, so the child process would do nothing and the parent could still pass.

use super::{assert_none, files};

/// Returns the module path of a source file within its crate or test target, with a trailing `::`.
fn module_prefix(path: &str) -> String {
    let below_root = path.splitn(if path.starts_with("crates/") { 4 } else { 3 }, '/').last();
    match below_root.and_then(|path| path.strip_suffix(".rs")) {
        None | Some("main" | "lib") => String::new(),
        Some(module) => format!("{}::", module.replace('/', "::")),
    }
}

#[test]
fn exact_test_filters_name_a_test_in_the_same_file() {
    let (mut checked, mut stale) = (0, Vec::new());
    for file in files().iter().filter(|file| file.path.ends_with(".rs")) {
        for rest in file.text.split("\"--exact\",").skip(1) {
            let filter = rest.split('"').nth(1).unwrap_or_default();
            let name = filter.strip_prefix(&module_prefix(&file.path));
            if !name.is_some_and(|name| file.text.contains(&format!("fn {name}("))) {
                stale.push(format!("{}: {filter}", file.path));
            }
            checked += 1;
        }
    }
    assert!(checked > 0, "found no filter to check");
    assert_none("these filters match no test", &stale);
}
