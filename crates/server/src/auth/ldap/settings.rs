//! The LDAP settings of a node.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::time::timeout;

use crate::codec::text_encoding;
use crate::platform::blocking::FileThreads;

/// Timeout for reading the password file, which leaves time for the login.
const FILE_TIMEOUT: Duration = Duration::from_millis(500);

static FILE_THREAD: FileThreads = FileThreads::new(1);

/// Connection and search settings for the LDAP server.
#[derive(Debug, Clone)]
pub(crate) struct LdapSettings {
    /// An `ldaps://` URL, or an `ldap://` URL, which uses StartTLS unless the host is loopback.
    pub(crate) url: String,
    pub(crate) is_loopback: bool,
    /// The cache time of a successful login, and the interval at which token holders are
    /// rechecked.
    pub(crate) revalidation_interval: Duration,
    /// The search base for users.
    pub(crate) base: String,
    /// The search filter for users, with `{}` in place of the login name.
    pub(crate) filter: String,
    /// The attributes that `filter` compares with the login name.
    pub(crate) login_attributes: Vec<String>,
    /// The attribute that holds the user name.
    pub(crate) user_attribute: String,
    /// The search base for groups.
    pub(crate) group_base: String,
    /// Maximum depth of nested groups to resolve.
    pub(crate) nested_group_depth: usize,
    /// The account used for searches. If `None`, searches are anonymous.
    pub(crate) bind: Option<BindAccount>,
    pub(crate) tls: Arc<ClientConfig>,
}

/// The account that searches for users and groups.
#[derive(Clone)]
pub(crate) struct BindAccount {
    pub(super) dn: String,
    password_file: PathBuf,
    last_password: Arc<Mutex<String>>,
}

impl fmt::Debug for BindAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BindAccount").field("dn", &self.dn).finish_non_exhaustive()
    }
}

impl BindAccount {
    pub(crate) fn new(dn: String, password_file: PathBuf, password: String) -> Self {
        Self { dn, password_file, last_password: Arc::new(Mutex::new(password)) }
    }

    pub(crate) fn log_stray_whitespace(&self) {
        text_encoding::log_stray_whitespace("ldap_password_file", &self.last_password.lock());
    }

    /// Reads the password file again. Returns the previous password if the file is unreadable or empty, as it
    /// can be during a rotation. An empty password would make the bind anonymous.
    pub(super) async fn password(&self) -> String {
        let path = self.password_file.clone();
        let read = FILE_THREAD.run(move || text_encoding::read_secret_file(&path));
        let read = timeout(FILE_TIMEOUT, read).await.map_err(std::io::Error::from).flatten();
        let error = match read {
            Ok(Ok(password)) if !password.is_empty() => {
                let previous = std::mem::replace(&mut *self.last_password.lock(), password.clone());
                if previous != password {
                    self.log_stray_whitespace();
                }
                return password;
            }
            Ok(Ok(_)) => format!("{} is empty", self.password_file.display()),
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::warn!(error, "cannot read ldap_password_file; using the previous password");
        self.last_password.lock().clone()
    }
}
