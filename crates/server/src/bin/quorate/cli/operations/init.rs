//! `quorate init`: writes the secrets, certificates and settings of a secured cluster.
//!
//! - [`layout`]: the nodes, the extra names and each node's settings.
//! - [`certificates`]: the CA.
//! - [`plan`]: compares the directory with the layout, and writes what is missing.
//! - [`next_steps`]: the commands that remain for the operator.

mod certificates;
mod layout;
mod next_steps;
mod plan;

use std::fs::{self, DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use quorate_core::shell;

use self::layout::{ClusterLayout, LAYOUT_FILE, NodeAddress, certificate_name};
use self::plan::InitPlan;
use crate::terminal::exit_code::exit_with_error;
use crate::terminal::output;

#[derive(Debug, Args)]
#[command(after_help = "Example: quorate init node-1 node-2 node-3\n\n\
    A later run never replaces the cluster secret, the password, the CA or a node's settings.\n\
    Nodes on a loopback address, such as localhost:8848 localhost:8858 localhost:8868, run from \
    their directories.")]
pub(crate) struct InitArgs {
    /// Host names or IP addresses of the initial nodes, each with an optional HTTP port [default port: 8848]
    #[arg(value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Directory for the cluster's files
    #[arg(long, value_name = "DIRECTORY", default_value = "quorate-cluster")]
    dir: PathBuf,
    /// Additional name or IP address for every node's certificate, such as a load balancer's; repeatable
    #[arg(long = "name", value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,
    /// Node that joins the running cluster; repeatable
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    add: Vec<String>,
    /// Issue all server and client certificates again, valid for two years
    #[arg(long)]
    renew: bool,
}

impl InitArgs {
    pub(in crate::cli) fn run(&self) -> ExitCode {
        match self.write_files() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => exit_with_error(&output::escape_control_chars(&format!("{error:#}"))),
        }
    }

    /// Checks the arguments and the existing files, and only then writes.
    fn write_files(&self) -> Result<()> {
        let listed = NodeAddress::parse_all(&self.nodes)?;
        let added = NodeAddress::parse_all(&self.add)?;
        let existing_lock = self.dir.exists().then(|| lock(&self.dir)).transpose()?;
        let stored = ClusterLayout::read(&self.dir)?;
        let is_new = stored.is_none();
        let mut layout = match stored {
            Some(layout) => self.check_listed(layout, &listed)?,
            None => self.new_layout(&listed)?,
        };
        for node in &added {
            layout.add(node)?;
        }
        for name in &self.names {
            layout.names.insert(certificate_name(name)?);
        }
        layout.check()?;
        let plan = InitPlan::new(&self.dir, &layout, is_new, self.renew)?;
        let _lock = match existing_lock {
            Some(lock) => lock,
            None => create_and_lock(&self.dir)?,
        };
        plan.write()?;

        // The steps follow the request as well as the changes, so that the rerun of an interrupted
        // command prints all of them.
        let updates_certificates = self.renew || !self.names.is_empty();
        let starts_listed = !updates_certificates && added.is_empty();
        let (to_start, running): (Vec<_>, Vec<_>) = layout.all_nodes().partition(|node| {
            is_new || added.contains(node) || (starts_listed && listed.contains(node))
        });
        let is_updated = |node: &&NodeAddress| updates_certificates || plan.certifies(node);
        let to_update: Vec<_> = running.into_iter().filter(is_updated).collect();
        output::print(&plan.summary());
        let steps = next_steps::describe(&self.dir, &layout, &to_start, &to_update)?;
        output::print_result(&steps).map(drop)
    }

    fn new_layout(&self, listed: &[NodeAddress]) -> Result<ClusterLayout> {
        let path = self.dir.join(LAYOUT_FILE);
        if self.renew || !self.add.is_empty() {
            bail!(
                "--renew and --add need the files of an existing cluster, but {} does not exist; \
                 pass their directory with --dir",
                path.display()
            );
        }
        if listed.is_empty() {
            bail!(
                "{} does not exist; name the nodes of a new cluster, as in `quorate init node-1 \
                 node-2 node-3`, or pass an existing cluster's directory with --dir",
                path.display()
            );
        }
        Ok(ClusterLayout { nodes: listed.to_vec(), ..ClusterLayout::default() })
    }

    /// Rejects a node that the cluster does not have. It could be a new member, the correction of a
    /// typo or a node of another cluster.
    fn check_listed(&self, layout: ClusterLayout, listed: &[NodeAddress]) -> Result<ClusterLayout> {
        if let Some(unknown) = listed.iter().find(|node| !layout.contains(node)) {
            let nodes: Vec<_> = layout.all_nodes().map(ToString::to_string).collect();
            bail!(
                "{} belongs to a cluster without {unknown} (its nodes are {}). To add the node to \
                 the running cluster, pass {}. For another cluster, pass another --dir. If no node \
                 has started yet, you can delete the directory and run this command again",
                self.dir.display(),
                nodes.join(", "),
                shell::option("--add", &unknown.to_string()),
            );
        }
        Ok(layout)
    }
}

/// Locks the directory, because two first runs would generate different secrets.
fn lock(directory: &Path) -> Result<File> {
    if !directory.is_dir() {
        bail!("{} is not a directory", directory.display());
    }
    let file =
        File::open(directory).with_context(|| format!("cannot open {}", directory.display()))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            bail!("another `quorate init` is writing to {}", directory.display())
        }
        // Some network file systems cannot lock a directory.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// Creates the directory. Fails if another run has created it since the plan was made.
fn create_and_lock(directory: &Path) -> Result<File> {
    let parents = directory.parent().map_or(Ok(()), fs::create_dir_all);
    parents
        .and_then(|()| DirBuilder::new().mode(0o700).create(directory))
        .with_context(|| format!("cannot create {}", directory.display()))?;
    lock(directory)
}
