//! Runs the shell commands of the README, the getting-started pages and the examples as written.
//!
//! The commands use the default ports, so each page runs in its own network namespace, which has
//! only a loopback interface. The binary under test stands in for the one that the page builds.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::markdown::{Page, repository_root};

/// Commands that build or install the product. The `tests`, `image` and `compose-trial` steps of CI
/// cover them.
const BUILD_COMMANDS: [&str; 7] = [
    "cargo test --workspace",
    "cargo build --release --locked",
    "sudo install target/release/quorate /usr/local/bin/",
    "deploy/build-packages.sh",
    "docker build --file deploy/Dockerfile --tag quorate:local .",
    "docker compose -f deploy/compose.yaml --env-file deploy/dev.env up -d",
    "cat deploy/first-password",
];

/// Defines `start_node`, which replaces the running node as a user does in a second terminal, and
/// `start_watch`, which waits until the node holds the watch.
const PRELUDE: &str = r#"
set -euo pipefail
ip link set lo up
node=
stop_node() { [ -z "$node" ] || { kill "$node"; wait "$node"; }; }
trap stop_node EXIT
start_node() {
  stop_node
  "$@" &
  node=$!
  until quorate health >/dev/null 2>&1; do kill -0 "$node"; sleep 0.1; done
}
start_watch() {
  "$@" >watch.log 2>&1 &
  trap "kill $!; stop_node" EXIT
  until curl -s http://127.0.0.1:8848/metrics | grep '^quorate_held_polls 1'; do sleep 0.1; done
}
"#;

fn prompts_for_password(line: &str) -> bool {
    let takes_password = line.starts_with("quorate user ") || line.starts_with("quorate login ");
    takes_password && !line.contains(" < ")
}

/// Returns a page's commands as one script.
fn script(lines: Vec<String>) -> String {
    let mut script = PRELUDE.to_owned();
    for line in lines {
        let line = line.replace("cargo run --", "quorate");
        if BUILD_COMMANDS.contains(&line.as_str()) {
            let is_script = line.starts_with("deploy/");
            assert!(!is_script || repository_root().join(&line).exists(), "{line} is missing");
        } else if line.starts_with("quorate serve") {
            script.push_str(&format!("start_node {line}\n"));
        } else if line.starts_with("quorate config diff") {
            // Like diff(1), the command exits with 1 when it finds a difference.
            script.push_str(&format!("{line} || [ $? = 1 ]\n"));
        } else if let Some(watch) = line.strip_suffix(" & sleep 1") {
            script.push_str(&format!("start_watch {watch}\n"));
        } else if prompts_for_password(&line) {
            script.push_str(&format!("echo correct-horse-battery | {line}\n"));
        } else {
            script.push_str(&format!("{line}\n"));
        }
    }
    script
}

/// Runs the page and then `check`, and returns their standard output.
fn run(page: &str, check: &str) -> String {
    run_lines(Page::read(page).shell_lines(), check)
}

/// Like [`run`], for a selection of the page's commands.
pub(crate) fn run_lines(lines: Vec<String>, check: &str) -> String {
    run_under(&["120", "unshare", "--map-root-user", "--net"], lines, check)
}

/// Like [`run_lines`]. `limits` has the timeout in seconds and the command that isolates the script.
pub(crate) fn run_under(limits: &[&str], lines: Vec<String>, check: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let binaries = directory.path().join("target/debug");
    fs::create_dir_all(&binaries).unwrap();
    symlink(env!("CARGO_BIN_EXE_quorate"), binaries.join("quorate")).unwrap();
    symlink(repository_root().join("examples"), directory.path().join("examples")).unwrap();
    let path = format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("timeout");
    command.args(limits);
    command.args(["bash", "-xc", &(script(lines) + check)]);
    command.env_clear().env("PATH", path).env("HOME", directory.path());
    let output = command.current_dir(directory.path()).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{stdout}\n{}", String::from_utf8_lossy(&output.stderr));
    stdout
}

#[test]
#[ignore = "system: needs a network namespace, ip and curl"]
fn readme_publishes_reads_watches_and_serves_the_console() {
    let check = "until grep '^+greeting: hi' watch.log; do sleep 0.1; done
                 curl -fsS http://127.0.0.1:8848/console/";
    let output = run("README.md", check);
    assert!(output.contains("\ngreeting: hello\n"), "{output}");
    assert!(output.to_lowercase().contains("<!doctype html>"), "{output}");
}

#[test]
#[ignore = "system: needs a network namespace, ip and curl"]
fn start_page_publishes_rolls_back_and_registers() {
    let check = r#"echo "final: $(quorate config get app.yaml)""#;
    let output = run("docs/getting-started/start.md", check);
    for expected in [
        "greeting: hello\ngreeting: hello\n",
        "-greeting: hello\n+greeting: hi\n",
        "127.0.0.1:8080",
        "final: greeting: hello\n",
    ] {
        assert!(output.contains(expected), "{expected:?} is not in:\n{output}");
    }
}

#[test]
#[ignore = "system: needs a network namespace, ip and curl"]
fn install_page_starts_a_node_that_requires_authentication() {
    let check = "curl -s -w 'read %{http_code}\n' \
                 'http://127.0.0.1:8848/nacos/v1/cs/configs?dataId=a&group=g'
                 curl -fsS -d 'username=nacos&password=correct-horse-battery' \
                 http://127.0.0.1:8848/nacos/v1/auth/login";
    let output = run("docs/getting-started/install.md", check);
    assert!(output.contains("read 403") && output.contains("accessToken"), "{output}");
}

#[test]
#[ignore = "system: needs a network namespace, ip and curl"]
fn rollback_example_stops_the_change_after_one_application() {
    let output = run("examples/rollback/README.md", "");
    assert_eq!(output.matches("running with \"pool_size: 10\"").count(), 5, "{output}");
    assert_eq!(output.matches("cannot parse \"pool_size: ten\"").count(), 1, "{output}");
    assert!(output.ends_with("app.yaml is still: pool_size: 10\n"), "{output}");
}

/// Returns the commands that create the application's user, and that read and register as that user.
fn application_user_commands() -> Vec<String> {
    let block = |page: &str, text: &str| {
        let mut blocks = Page::read(page).blocks.into_iter();
        blocks.find(|block| block.text.contains(text)).unwrap().shell_lines()
    };
    let create = block("docs/getting-started/secure.md", "access apply");
    [create, block("docs/security/authentication.md", "accessToken=")].concat()
}

#[test]
#[ignore = "system: needs a network namespace, ip and curl"]
fn application_user_reads_and_registers() {
    let mut lines = vec!["quorate serve --auth enforce".to_owned()];
    lines.extend(application_user_commands());
    let output = run_lines(lines, "quorate service get orders -n prod");
    for expected in ["greeting: hello\nok", "127.0.0.1:8080"] {
        assert!(output.contains(expected), "{expected:?} is not in:\n{output}");
    }
}

#[test]
fn application_user_is_the_same_on_every_page() {
    let user = "shop.orders.prod";
    let commands = application_user_commands();
    assert!(commands.iter().any(|line| line.contains(&format!("user password {user} "))));
    let mut examples = Page::read("docs/clients/sdks.md").blocks;
    examples.retain(|block| block.language != "text" && block.text.contains("PASSWORD"));
    assert_eq!(examples.len(), 5);
    for example in examples {
        for name in [user, "DEFAULT_GROUP", "app.yaml"] {
            assert!(
                example.text.contains(name),
                "{name} is not in the {} example",
                example.language
            );
        }
    }
}

const AI_GUIDE: &str = "docs/guides/ai-registry.md";

/// Returns the commands of the AI registry guide that precede its section on agents.
fn mcp_commands() -> Vec<String> {
    let lines = Page::read(AI_GUIDE).shell_lines().into_iter();
    lines.take_while(|line| !line.starts_with("quorate agent-card")).collect()
}

/// Returns the outputs that the AI registry guide shows: the tool call and the diff.
fn ai_guide_outputs() -> [String; 2] {
    let blocks = Page::read(AI_GUIDE).blocks.into_iter().filter(|block| block.language == "text");
    blocks.map(|block| block.text).collect::<Vec<_>>().try_into().unwrap()
}

#[test]
#[ignore = "system: needs a network namespace, ip and curl"]
fn ai_registry_guide_publishes_compares_and_promotes() {
    let mut lines = mcp_commands();
    lines.retain(|line| !line.contains("venv") && !line.contains("calculator"));
    let output = run_lines(lines, "quorate mcp get weather");
    let [_, diff] = ai_guide_outputs();
    for expected in [&diff, "2.0.0 (latest)", "http://127.0.0.1:8002/mcp"] {
        assert!(output.contains(expected), "{expected:?} is not in:\n{output}");
    }
}

/// Installs the Python packages of the MCP example, and returns the virtual environment.
fn install_mcp_example() -> PathBuf {
    let venv = Path::new(env!("CARGO_TARGET_TMPDIR")).join("mcp-example-venv");
    let mut create = Command::new("python3");
    create.args(["-m", "venv"]).arg(&venv);
    let mut install = Command::new(venv.join("bin/pip"));
    install.args(["install", "--quiet", "--requirement", "examples/mcp/requirements.txt"]);
    for command in [&mut create, &mut install] {
        let output = command.current_dir(repository_root()).output().expect("Python is installed");
        assert!(output.status.success(), "{command:?}: {output:?}");
    }
    venv
}

#[test]
#[ignore = "applications: installs Python packages"]
fn ai_registry_guide_calls_a_tool() {
    // The guide's commands run without a network, so the packages are installed in advance.
    let venv = install_mcp_example();
    let adapt = |line: String| match line.as_str() {
        "python3 -m venv venv" => format!("ln -s '{}' venv", venv.display()),
        // The Python SDK does not connect unless the host has an address other than 127.x.
        "venv/bin/python examples/mcp/server.py" => format!(
            "ip address add 192.0.2.1/32 dev lo
             {line} >&2 &
             app=$!
             trap 'kill $app || true; stop_node' EXIT
             until curl -s -o /dev/null http://127.0.0.1:8000/; do kill -0 $app; sleep 0.2; done"
        ),
        _ => line,
    };
    let lines = mcp_commands().into_iter().map(adapt).collect();
    let output = run_lines(lines, "");
    for expected in ai_guide_outputs() {
        assert!(output.contains(&expected), "{expected:?} is not in:\n{output}");
    }
}

#[test]
fn chinese_readme_has_the_same_commands() {
    assert_eq!(Page::read("README.zh-CN.md").shell_lines(), Page::read("README.md").shell_lines());
}

/// `tests/interop/spring.rs` runs an application with the properties from the README.
#[test]
fn spring_boot_snippet_is_the_same_on_every_page() {
    let snippet = |path: &str| {
        let mut blocks = Page::read(path).blocks.into_iter();
        blocks.find(|block| block.language == "properties").unwrap().text
    };
    for page in ["README.zh-CN.md", "docs/getting-started/connect.md"] {
        assert_eq!(snippet(page), snippet("README.md"), "{page}");
    }
}
