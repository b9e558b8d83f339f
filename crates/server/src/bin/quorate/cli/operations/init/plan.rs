//! Compares a cluster's directory with its layout, and writes the files that are missing or outdated.
//!
//! The secrets and the CA are written before the layout file, and everything that derives from them
//! after it. A run that finds the layout file therefore never generates them, and a run that finds
//! none can complete them, because no node has received them.

use std::fs::{self, DirBuilder, File, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use quorate::auth::credentials::tokens::random_string;
use quorate::settings::ClusterSecret;

use super::certificates::{
    CertificateAuthority, CertificateHolder, expiry_date, generate_key, parse_key,
};
use super::layout::{ClusterLayout, LAYOUT_FILE, NodeAddress, SETTINGS_FILE};
use crate::cli::operations::secret_files::{
    self, CLUSTER_SECRET, FIRST_PASSWORD, PRIVATE, SECRET_FILES, UNFINISHED, read,
};

pub(super) const CA_CERTIFICATE: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
const GIT_IGNORE: &str = ".gitignore";
const IGNORE_EVERYTHING: &[u8] = b"# Written by `quorate init`: this directory has secrets.\n*\n";
/// The files that a first run writes up to the layout file. An operator can supply the first four.
const FIRST_FILES: [&str; 6] =
    [CLUSTER_SECRET, FIRST_PASSWORD, CA_KEY, CA_CERTIFICATE, GIT_IGNORE, LAYOUT_FILE];
const CLIENT_FILES: [&str; 2] = ["client.key", "client.pem"];
const SERVER_FILES: [&str; 2] = ["server.key", "server.pem"];
/// The mode of a file without secrets, which stays readable when it is copied to an application.
const PUBLIC: u32 = 0o644;
const PRIVATE_DIRECTORY: u32 = 0o700;

struct InitFile {
    directory: PathBuf,
    name: &'static str,
    content: Vec<u8>,
    mode: u32,
}

/// The files to write, in order.
pub(super) struct InitPlan {
    directory: PathBuf,
    is_new: bool,
    renews: bool,
    files: Vec<InitFile>,
}

impl InitPlan {
    /// Reads the directory, without changing it.
    ///
    /// # Errors
    /// A file is missing, corrupt or from another cluster.
    pub(super) fn new(
        directory: &Path,
        layout: &ClusterLayout,
        is_new: bool,
        renews: bool,
    ) -> Result<Self> {
        let mut plan = Self { directory: directory.to_owned(), is_new, renews, files: Vec::new() };
        if is_new && directory.exists() {
            check_unused(directory)?;
        }
        plan.add_if_missing(directory, GIT_IGNORE, IGNORE_EVERYTHING, PUBLIC)?;
        let mut secrets = Vec::new();
        for (name, length) in SECRET_FILES {
            let generate = || Ok(random_string(length)?.into_bytes());
            secrets.push((name, plan.permanent(name, PRIVATE, generate)?));
        }
        if !plan.writes(directory, CLUSTER_SECRET) {
            ClusterSecret::read(&directory.join(CLUSTER_SECRET).to_string_lossy())?;
        }
        let (authority, ca_pem) = plan.authority()?;
        if ClusterLayout::read(directory)?.as_ref() != Some(layout) {
            plan.add(directory, LAYOUT_FILE, layout.to_toml().as_bytes(), PUBLIC);
        }
        plan.certify(directory, CLIENT_FILES, &authority, &CertificateHolder::Client)?;
        for node in layout.all_nodes() {
            let name = node.directory_name();
            let is_taken = is_one_of(&name, &FIRST_FILES) || is_one_of(&name, &CLIENT_FILES);
            ensure!(!is_taken, "invalid node: {name:?} is the name of one of the cluster's files");
            let own = directory.join(name);
            for (name, secret) in &secrets {
                // The administrator exists by the time that a node is added.
                if *name != FIRST_PASSWORD || layout.nodes.contains(node) {
                    plan.copy_secret(&own, name, secret)?;
                }
            }
            plan.add_if_missing(&own, CA_CERTIFICATE, &ca_pem, PUBLIC)?;
            let holder = CertificateHolder::Server(layout.certificate_names(node));
            plan.certify(&own, SERVER_FILES, &authority, &holder)?;
            let settings = layout.settings(node, &own)?;
            plan.add_if_missing(&own, SETTINGS_FILE, settings.as_bytes(), PRIVATE)?;
        }
        Ok(plan)
    }

    fn add(&mut self, directory: &Path, name: &'static str, content: &[u8], mode: u32) {
        let directory = directory.to_owned();
        self.files.push(InitFile { directory, name, content: content.to_vec(), mode });
    }

    fn add_if_missing(
        &mut self,
        directory: &Path,
        name: &'static str,
        content: &[u8],
        mode: u32,
    ) -> Result<()> {
        if read(&directory.join(name))?.is_none() {
            self.add(directory, name, content, mode);
        }
        Ok(())
    }

    /// Returns the content of a file that only the first run may generate.
    fn permanent(
        &mut self,
        name: &'static str,
        mode: u32,
        generate: impl FnOnce() -> Result<Vec<u8>>,
    ) -> Result<Vec<u8>> {
        let directory = self.directory.clone();
        let path = directory.join(name);
        if let Some(content) = read(&path)? {
            return Ok(content);
        }
        let source = if name == CA_KEY { "your backup" } else { "an initial node's directory" };
        ensure!(
            self.is_new,
            "{} is missing or empty, and a new one would not match the cluster; restore it from \
             {source}",
            path.display()
        );
        let content = generate()?;
        self.add(&directory, name, &content, mode);
        Ok(content)
    }

    /// Returns the CA and the content of its certificate file.
    fn authority(&mut self) -> Result<(CertificateAuthority, Vec<u8>)> {
        let key_path = self.directory.join(CA_KEY);
        let path = self.directory.join(CA_CERTIFICATE);
        let key = self.permanent(CA_KEY, PRIVATE, || {
            ensure!(read(&path)?.is_none(), "{} has no key {CA_KEY} beside it", path.display());
            Ok(generate_key()?.serialize_pem().into_bytes())
        })?;
        let key = parse_key(&key).with_context(|| format!("cannot use {}", key_path.display()))?;
        let self_sign = || CertificateAuthority::self_sign(&key).map(String::into_bytes);
        let pem = self.permanent(CA_CERTIFICATE, PUBLIC, self_sign)?;
        let authority = CertificateAuthority::new(&pem, key)
            .with_context(|| format!("cannot use {} with {CA_KEY}", path.display()))?;
        Ok((authority, pem))
    }

    fn copy_secret(&mut self, directory: &Path, name: &'static str, secret: &[u8]) -> Result<()> {
        let path = directory.join(name);
        match read(&path)? {
            None => self.add(directory, name, secret, PRIVATE),
            Some(copy) => ensure!(
                copy.trim_ascii_end() == secret.trim_ascii_end(),
                "{} differs from {}; put the value that the cluster uses in both files",
                path.display(),
                self.directory.join(name).display()
            ),
        }
        Ok(())
    }

    /// Issues a certificate unless a current one exists. The key stays, so that a running node never
    /// reads a certificate and a key that do not match.
    fn certify(
        &mut self,
        directory: &Path,
        [key_name, name]: [&'static str; 2],
        authority: &CertificateAuthority,
        holder: &CertificateHolder,
    ) -> Result<()> {
        let unusable = |name: &str| {
            format!("cannot use {} (delete it to get a new one)", directory.join(name).display())
        };
        let key = match read(&directory.join(key_name))? {
            Some(pem) => parse_key(&pem).with_context(|| unusable(key_name))?,
            None => {
                let key = generate_key()?;
                self.add(directory, key_name, key.serialize_pem().as_bytes(), PRIVATE);
                key
            }
        };
        let is_current = match read(&directory.join(name))? {
            Some(pem) => {
                authority.is_current(&pem, holder, &key).with_context(|| unusable(name))?
            }
            None => false,
        };
        if self.renews || !is_current {
            self.add(directory, name, authority.issue(holder, &key)?.as_bytes(), PUBLIC);
        }
        Ok(())
    }

    fn writes(&self, directory: &Path, name: &str) -> bool {
        self.files.iter().any(|file| file.directory == directory && file.name == name)
    }

    /// Returns whether the node gets a new certificate.
    pub(super) fn certifies(&self, node: &NodeAddress) -> bool {
        let [_, certificate] = SERVER_FILES;
        self.writes(&self.directory.join(node.directory_name()), certificate)
    }

    /// Writes the files into the existing directory.
    ///
    /// # Errors
    /// A file cannot be written. The files before it are complete.
    pub(super) fn write(&self) -> Result<()> {
        if self.is_new {
            fs::set_permissions(&self.directory, Permissions::from_mode(PRIVATE_DIRECTORY))
                .with_context(|| format!("cannot restrict {}", self.directory.display()))?;
        }
        for InitFile { directory, name, content, mode } in &self.files {
            if !directory.exists() {
                let created = DirBuilder::new().mode(PRIVATE_DIRECTORY).create(directory);
                created
                    .and_then(|()| File::open(directory))
                    .and_then(|file| secret_files::inherit_owner(&file, &self.directory))
                    .with_context(|| format!("cannot create {}", directory.display()))?;
            }
            secret_files::write(directory, name, content, *mode)?;
        }
        Ok(())
    }

    /// Lists the written files, with one line for each directory.
    pub(super) fn summary(&self) -> String {
        if self.files.is_empty() {
            return format!("{} is up to date\n", self.directory.display());
        }
        let describe = |file: &InitFile| match expiry_date(&file.content) {
            Some(date) if file.name != CA_CERTIFICATE => format!("{} (expires {date})", file.name),
            Some(_) | None => file.name.to_owned(),
        };
        let mut text = String::new();
        for files in self.files.chunk_by(|one, other| one.directory == other.directory) {
            let Some(first) = files.first() else { continue };
            let names: Vec<_> = files.iter().map(describe).collect();
            text.push_str(&format!("wrote {}: {}\n", first.directory.display(), names.join(", ")));
        }
        text
    }
}

/// Returns whether `name` is one of `files`, or the name that one has while it is being written.
fn is_one_of(name: &str, files: &[&str]) -> bool {
    let is_unfinished = |file: &str| Path::new(file).with_extension(UNFINISHED) == Path::new(name);
    files.iter().any(|file| *file == name || is_unfinished(file))
}

/// Rejects a directory with other content. Git would ignore that content, and it may be what remains
/// of a cluster's files.
fn check_unused(directory: &Path) -> Result<()> {
    let unreadable = || format!("cannot read {}", directory.display());
    for entry in fs::read_dir(directory).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_own = if name == GIT_IGNORE {
            read(&entry.path())?.is_none_or(|content| content == IGNORE_EVERYTHING)
        } else {
            is_one_of(&name, &FIRST_FILES) || name == "lost+found"
        };
        if !is_own {
            bail!(
                "{} contains {name}, but no {LAYOUT_FILE}; restore {LAYOUT_FILE} if this is a \
                 cluster's directory, or pass a new directory with --dir",
                directory.display()
            );
        }
    }
    Ok(())
}
