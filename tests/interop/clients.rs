//! Installs the Nacos clients. Each is downloaded and compiled once and shared by all tests.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::process::Command;
use tokio::sync::OnceCell;

/// Timeout for downloading and compiling a client while other tests run.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(400);

/// A client and its version.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Client {
    Java(&'static str),
    Python(&'static str),
    Go,
    Rust,
    Node,
}

/// The group of cases that a client runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suite {
    Config,
    Naming,
}

/// An installation path, or the reason why the installation failed.
type Installed = Result<PathBuf, String>;

/// Installation results, by directory name.
static INSTALLED: Mutex<BTreeMap<String, Arc<OnceCell<Installed>>>> = Mutex::new(BTreeMap::new());

/// Runs `install` at most once per name, with a directory that is kept between runs. Panics if
/// the installation fails.
pub(crate) async fn install_once(
    name: &str,
    install: impl AsyncFnOnce(PathBuf) -> Installed,
) -> PathBuf {
    let cell = Arc::clone(INSTALLED.lock().unwrap().entry(name.to_owned()).or_default());
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("interop").join(name);
    let installed = cell.get_or_init(async || {
        fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
        install(directory).await
    });
    installed.await.clone().unwrap_or_else(|reason| panic!("cannot install {name}: {reason}"))
}

/// Runs a command to completion. On failure, the error includes its output.
pub(crate) async fn run(command: &mut Command) -> Result<Output, String> {
    let name = format!("{:?}", command.as_std());
    let output = tokio::time::timeout(INSTALL_TIMEOUT, command.kill_on_drop(true).output())
        .await
        .map_err(|_| format!("{name}: timed out after {INSTALL_TIMEOUT:?}"))?
        .map_err(|error| format!("{name}: {error}"))?;
    if output.status.success() {
        return Ok(output);
    }
    let printed = [output.stdout, output.stderr].concat();
    Err(format!("{name}: {}\n{}", output.status, String::from_utf8_lossy(&printed)))
}

pub(crate) fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/interop")
}

impl Client {
    /// Returns the client's name in the result table.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Java(version) => format!("Java nacos-client {version}"),
            Self::Python(version) => format!("Python nacos-sdk-python {version}"),
            Self::Go => "Go nacos-sdk-go/v2 2.3.5".to_owned(),
            Self::Rust => "Rust nacos-sdk 0.8.3".to_owned(),
            Self::Node => "Node nacos 2.6.3".to_owned(),
        }
    }

    /// Returns the command that runs the client. The caller appends the node addresses.
    pub(crate) async fn command(self, suite: Suite) -> Command {
        let is_naming = suite == Suite::Naming;
        let mut command;
        match self {
            Self::Java(version) => {
                command = java(&java_client(version).await);
                command.arg(if is_naming { "NamingClient" } else { "ConfigClient" });
            }
            Self::Python(version) => {
                command = Command::new(python(version).await);
                let script = match (version, is_naming) {
                    ("1.0.0", false) => "python_client.py",
                    ("1.0.0", true) => "python_naming.py",
                    (_, false) => "python3_client.py",
                    (_, true) => "python3_naming.py",
                };
                // Keep Python from writing bytecode into the source directory.
                command.arg(sources().join(script)).env("PYTHONDONTWRITEBYTECODE", "1");
            }
            Self::Go | Self::Rust => {
                let is_go = matches!(self, Self::Go);
                command = Command::new(if is_go { go().await } else { rust().await });
                command.arg(if is_naming { "naming" } else { "config" });
            }
            Self::Node => {
                let script = if is_naming { "node_naming.mjs" } else { "node_client.mjs" };
                command = Command::new("node");
                // The client's processes coordinate over a local port. Use a free one instead of
                // the default 7777.
                let free = TcpListener::bind("0.0.0.0:0").unwrap();
                let port = free.local_addr().unwrap().port().to_string();
                command.arg(node().await.join(script)).env("NODE_CLUSTER_CLIENT_PORT", port);
            }
        }
        command
    }
}

/// Installs the client in its own virtual environment.
pub(crate) async fn python(version: &str) -> PathBuf {
    install_once(&format!("python-{version}"), async |directory| {
        let python = directory.join("bin/python");
        run(Command::new("python3").args(["-m", "venv"]).arg(&directory)).await?;
        let mut pip = Command::new(&python);
        pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]);
        run(pip.arg(format!("nacos-sdk-python=={version}"))).await?;
        Ok(python)
    })
    .await
}

/// Compiles a program with Maven and returns its class path.
pub(crate) async fn compile(name: &str, program: &str, defines: &[&str]) -> String {
    let directory = install_once(name, async |directory| {
        let copy = [sources().join(program), directory.clone()];
        run(Command::new("cp").arg("-rT").args(copy)).await?;
        let mut maven = Command::new("mvn");
        maven.args(["--quiet", "--batch-mode"]).args(defines);
        maven.args(["compile", "dependency:build-classpath", "-Dmdep.outputFile=classpath"]);
        run(maven.current_dir(&directory)).await?;
        Ok(directory)
    })
    .await;
    let libraries = fs::read_to_string(directory.join("classpath")).expect("a class path");
    format!("{}:{libraries}", directory.join("target/classes").display())
}

/// Returns a Java command that uses its working directory as the home directory.
pub(crate) fn java(class_path: &str) -> Command {
    let mut command = Command::new("java");
    // Set `user.home`, because Java takes the home directory from the user database and ignores
    // `HOME`.
    command.args(["-Duser.home=.", "-Xmx256m", "-cp", class_path]);
    command
}

pub(crate) async fn java_client(version: &str) -> String {
    let is_newer = version.starts_with('3');
    let defines = [
        &*format!("-Dnacos.version={version}"),
        // `NewerClient.java` does not compile against older SDK versions, so exclude it for them.
        if is_newer { "-Dexcluded=none" } else { "-Dexcluded=NewerClient.java" },
    ];
    compile(&format!("java-{version}"), "java", &defines).await
}

/// Compiles the Spring applications with Spring Boot 4, and returns their class path.
pub(crate) async fn spring_boot_4() -> String {
    compile("spring-boot-4", "spring", &["--file=pom-boot-4.xml"]).await
}

pub(crate) async fn go() -> PathBuf {
    go_program("go").await
}

/// Builds the dubbo-go provider and consumer.
pub(crate) async fn dubbo_go() -> PathBuf {
    go_program("dubbo-go").await
}

async fn go_program(name: &str) -> PathBuf {
    install_once(name, async |directory| {
        let copy = [sources().join(name), directory.clone()];
        run(Command::new("cp").arg("-rT").args(copy)).await?;
        let mut build = Command::new("go");
        run(build.args(["build", "-o", "client", "."]).current_dir(&directory)).await?;
        Ok(directory.join("client"))
    })
    .await
}

async fn rust() -> PathBuf {
    install_once("rust", async |directory| {
        let mut build = Command::new(env!("CARGO"));
        build.args(["build", "--quiet", "--locked"]).current_dir(sources().join("rust"));
        build.arg("--target-dir").arg(&directory);
        // Do not pass this test's compiler flags to the client's build.
        build.env_remove("CARGO_ENCODED_RUSTFLAGS").env_remove("RUSTFLAGS");
        run(&mut build).await?;
        Ok(directory.join("debug/rust-client"))
    })
    .await
}

async fn node() -> PathBuf {
    install_once("node", async |directory| {
        // Node.js resolves modules relative to the script, so copy the scripts.
        for name in ["package.json", "node_client.mjs", "node_naming.mjs"] {
            let copied = fs::copy(sources().join(name), directory.join(name));
            copied.map_err(|error| error.to_string())?;
        }
        let mut npm = Command::new("npm");
        npm.args(["install", "--no-audit", "--no-fund", "--prefer-offline"]);
        run(npm.current_dir(&directory)).await?;
        Ok(directory)
    })
    .await
}
