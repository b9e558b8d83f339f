//! Creates the data directory and checks that it is writable, so that an ownership problem is
//! reported with the affected path. `quorate_raft` manages the contents.

pub mod permissions;

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use crate::auth::OPERATOR_KEY;
use crate::auth::credentials::tokens::random_string;
use crate::codec::shell;
use crate::settings::Settings;

/// The entries of the data directory that must be writable. Others are ignored, such as the
/// root-owned `lost+found` of a new disk.
const WRITABLE_ENTRIES: [&str; 4] = ["LOCK", "raft", "snapshot", "sled"];

/// Number of characters in a generated secret, enough for more than 256 bits of entropy.
const SECRET_CHARS: usize = 43;

/// The reason the data directory is unusable.
#[derive(Debug, thiserror::Error)]
enum DataDirError {
    #[error("cannot create {}: {cause}", .path.display())]
    Create { path: PathBuf, cause: Box<Self> },
    #[error(
        "user {uid} cannot write to {}, which is owned by user {owner}; {advice}, or choose another \
         data directory",
        .path.display()
    )]
    Permission { path: PathBuf, uid: u32, owner: u32, advice: String },
    #[error("cannot write to {}: {cause}; choose another data directory", .path.display())]
    Io { path: PathBuf, cause: io::Error },
}

/// Creates the data directory if necessary, makes everything that this process creates private, and
/// warns about existing data that other users can access.
///
/// # Errors
/// A path is not writable. The message names its owner and the fix.
pub(crate) fn prepare(settings: &Settings) -> anyhow::Result<()> {
    let name = settings.names.get("data_dir");
    permissions::restrict_new_files();
    check(&settings.data_dir).map_err(|reason| anyhow::anyhow!("{name}: {reason}"))?;
    permissions::restrict_if_empty(&settings.data_dir);
    permissions::warn_if_exposed(&settings.data_dir);
    Ok(())
}

fn check(data_dir: &Path) -> Result<(), DataDirError> {
    // Show an absolute path in errors, because the operator may not know this process's working
    // directory.
    let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let shown = shell::quote(&data_dir.to_string_lossy());
    let uid = rustix::process::geteuid().as_raw();
    if let Err(error) = fs::create_dir_all(&data_dir) {
        let parent = data_dir.ancestors().skip(1).find(|parent| parent.exists());
        let advice = format!("create the directory (install -d -o {uid} {shown})");
        let cause = write_error(parent.unwrap_or(&data_dir), uid, error, &advice);
        return Err(DataDirError::Create { path: data_dir.clone(), cause: Box::new(cause) });
    }
    // Suggest a recursive chown only if this is already a node's data directory.
    let all = if data_dir.join("node.json").exists() { "-R " } else { "" };
    let advice = format!("change the owner (chown {all}{uid} {shown})");
    let written =
        WRITABLE_ENTRIES.iter().map(|name| data_dir.join(name)).filter(|path| path.exists());
    for path in std::iter::once(data_dir.clone()).chain(written) {
        let writable = access(&path, Access::WRITE_OK);
        writable.map_err(|error| write_error(&path, uid, error.into(), &advice))?;
    }
    Ok(())
}

/// Explains why an existing path is not writable. Includes `advice` if permissions are the cause.
fn write_error(path: &Path, uid: u32, cause: io::Error, advice: &str) -> DataDirError {
    let path = path.to_owned();
    match (cause.kind(), fs::metadata(&path)) {
        (io::ErrorKind::PermissionDenied, Ok(metadata)) => {
            DataDirError::Permission { path, uid, owner: metadata.uid(), advice: advice.to_owned() }
        }
        _ => DataDirError::Io { path, cause },
    }
}

/// Generates a secret and writes it to a file with mode 0600.
///
/// # Errors
/// The file cannot be written.
fn write_secret(path: &Path) -> io::Result<String> {
    let secret = random_string(SECRET_CHARS).map_err(io::Error::other)?;
    let new = path.with_extension("new");
    drop(fs::remove_file(&new));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    file.write_all(secret.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    Ok(secret)
}

/// Generates and stores the operator key, which changes at every start.
///
/// # Errors
/// The file cannot be written.
pub(crate) fn operator_key(data_dir: &Path) -> io::Result<String> {
    write_secret(&data_dir.join(OPERATOR_KEY))
}

/// Returns the token signing secret of a node without a cluster secret, creating it if necessary.
///
/// # Errors
/// The file cannot be read or written.
pub(crate) fn own_secret(data_dir: &Path) -> io::Result<String> {
    let path = data_dir.join("secret");
    match fs::read_to_string(&path) {
        Ok(secret) if secret.len() >= SECRET_CHARS => Ok(secret),
        Ok(_) => write_secret(&path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => write_secret(&path),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_files_are_private() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mode = |name: &str| fs::metadata(temp_dir.path().join(name)).unwrap().mode() & 0o777;
        let keys = [operator_key(temp_dir.path()).unwrap(), operator_key(temp_dir.path()).unwrap()];
        assert!(
            keys[0] != keys[1] && keys[0].len() == SECRET_CHARS,
            "each start generates a new key"
        );
        let secrets = [own_secret(temp_dir.path()).unwrap(), own_secret(temp_dir.path()).unwrap()];
        assert_eq!(secrets[0], secrets[1]);
        assert_eq!((mode(OPERATOR_KEY), mode("secret")), (0o600, 0o600));
    }

    #[test]
    fn missing_directory_is_created() {
        let temp_dir = tempfile::tempdir().unwrap();
        let data = temp_dir.path().join("a/b");
        check(&data).unwrap();
        check(&data).unwrap();
        assert!(data.is_dir());
    }

    #[test]
    fn write_error_names_path_and_owner() {
        let temp_dir = tempfile::tempdir().unwrap();
        let file = temp_dir.path().join("file");
        fs::write(&file, "").unwrap();
        let data = file.join("data");
        let file = file.display();
        let expected = format!(
            "cannot create {}: cannot write to {file}: Not a directory (os error 20); choose \
             another data directory",
            data.display(),
        );
        assert_eq!(check(&data).unwrap_err().to_string(), expected);
        // The tests may run as root, so the permission error is simulated.
        let owner = fs::metadata(temp_dir.path()).unwrap().uid();
        let denied = io::Error::from(io::ErrorKind::PermissionDenied);
        assert_eq!(
            write_error(temp_dir.path(), 7, denied, "run chown").to_string(),
            format!(
                "user 7 cannot write to {}, which is owned by user {owner}; run chown, or choose \
                 another data directory",
                temp_dir.path().display()
            )
        );
    }
}
