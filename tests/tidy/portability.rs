//! Keeps the code portable between Linux and macOS. `.ci/full cross-check` finds every call that
//! does not compile. These checks also find code that compiles but does not work.

use super::{File, assert_none, code_lines, files};

/// The one module of each crate that may depend on the operating system.
const OS_MODULES: [&str; 2] = ["crates/raft/src/host/os", "crates/server/src/platform/os"];

const PLATFORM_SPECIFIC: &[&str] = &[
    "target_os",
    "target_vendor",
    "target_arch",
    "os::linux",
    "os::macos",
    "\"/proc",
    "\"proc/",
    "\"/sys/",
    "\"sys/",
    "sockopt",
    "fadvise",
    "fallocate",
    "prlimit",
];

/// Returns the code lines, without comments, of the selected files in the crates' `src` directories.
fn matching_lines(select: impl Fn(&File) -> bool, matches: impl Fn(&str) -> bool) -> Vec<String> {
    let is_product = |file: &File| {
        file.is_source() && file.path.starts_with("crates/") && file.path.contains("/src/")
    };
    let mut found = Vec::new();
    for file in files().iter().filter(|file| is_product(file) && select(file)) {
        for (number, line) in code_lines(file) {
            if !line.trim_start().starts_with("//") && matches(line) {
                found.push(format!("{}:{number}: {}", file.path, line.trim()));
            }
        }
    }
    found
}

#[test]
fn platform_specific_code_stays_in_os_modules() {
    let is_specific = |line: &str| {
        // The CLI recognizes this path in its arguments, and does not need it to exist.
        let line = line.replace("/proc/self/fd", "");
        PLATFORM_SPECIFIC.iter().any(|text| line.contains(text))
    };
    for module in OS_MODULES {
        let found = matching_lines(|file| file.path.starts_with(module), is_specific);
        assert!(!found.is_empty(), "{module} has no platform-specific code");
    }
    let is_outside = |file: &File| !OS_MODULES.iter().any(|module| file.path.starts_with(module));
    assert_none(
        "move this code to the crate's `os` module",
        &matching_lines(is_outside, is_specific),
    );
}

#[test]
fn files_are_flushed_through_standard_library() {
    let is_raw_flush = |line: &str| {
        let mut words = line.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        line.contains("fs::") && words.any(|word| ["fsync", "fdatasync", "syncfs"].contains(&word))
    };
    assert_none(
        "use `File::sync_data` or `File::sync_all`: on macOS, only they flush the drive's cache",
        &matching_lines(|_| true, is_raw_flush),
    );
}
