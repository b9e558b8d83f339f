//! Converts Nacos's users, roles and permissions, and imports them into Quorate.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use quorate::api::native_types::access::AccessChange;
use quorate::auth::is_hash;
use quorate::auth::records::Permission;
use quorate::codec::shell;
use quorate::domain::access::import::{AccessImport, ImportReport, NewRole, NewUser};
use quorate::domain::access::name_rules::{ADMIN_ROLE, check_name};
use serde::Serialize;

use super::nacos_client::{ColumnValues, NacosClient, PERMISSIONS, ROLES, USERS};
use crate::client::ApiClient;
use crate::terminal::output::print_error;

const PATH: &str = "/quorate/v1/access";
/// Number of users or roles per request.
const BATCH_SIZE: usize = 500;
/// With more password hashes than this, the import prints a notice that checking them for Nacos's
/// default password takes time.
const SLOW_CHECK_HASHES: usize = 100;
/// The prefix that Nacos adds to the names of LDAP users.
const LDAP_PREFIX: &str = "LDAP_";
/// The default password of Nacos's initial administrator.
const DEFAULT_PASSWORD: &str = "nacos";
const NO_HASH: &str =
    "the source provides no usable password hash; import the users table to keep the password";
/// Values of `users.enabled` that mean false. PostgreSQL writes `f`, and MySQL's `BIT` a zero byte.
const FALSE_VALUES: [&str; 5] = ["0", "false", "f", "n", "\0"];

/// The access control tables of a Nacos cluster.
#[derive(Default)]
pub(crate) struct AccessTables {
    pub(crate) users: Vec<ColumnValues>,
    pub(crate) roles: Vec<ColumnValues>,
    pub(crate) permissions: Vec<ColumnValues>,
}

/// The users and roles to import, and report lines for the entries that cannot be imported.
#[derive(Default)]
struct ImportPlan {
    users: Vec<NewUser>,
    roles: Vec<NewRole>,
    /// Users who have the default password.
    weak: BTreeSet<String>,
    /// Users for whom the source has no usable password hash.
    without_hash: BTreeSet<String>,
    unsupported: Vec<String>,
}

/// The merged [`ImportReport`] of all batches. `--json` prints the lists in this order.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AccessReport {
    pub(super) changed: Vec<String>,
    disabled: Vec<String>,
    not_understood: Vec<String>,
    pub(super) taken: Vec<String>,
}

impl AccessTables {
    /// Reads the tables through the API of a running server.
    ///
    /// # Errors
    /// A request to the server fails.
    pub(crate) async fn from_nacos(nacos: &NacosClient) -> Result<Self> {
        Ok(Self {
            users: nacos.rows(USERS).await?,
            roles: nacos.rows(ROLES).await?,
            permissions: nacos.rows(PERMISSIONS).await?,
        })
    }

    /// Imports the users and roles into Quorate and returns the report.
    ///
    /// # Errors
    /// Quorate is unreachable or rejects a batch. Earlier batches remain imported.
    pub(crate) async fn import_access(
        &self,
        server: &ApiClient,
        replace: bool,
        dry_run: bool,
    ) -> Result<AccessReport> {
        let hashes = self.users.iter().filter_map(|row| row.get("password"));
        let hashes: BTreeSet<_> = hashes.filter(|hash| is_hash(hash)).cloned().collect();
        if hashes.len() > SLOW_CHECK_HASHES {
            let count = hashes.len();
            print_error(&format!(
                "checking {count} password hashes for the Nacos default password (about 10 per second)"
            ));
        }
        let weak = default_password_hashes(hashes);
        let plan = ImportPlan::new(self, |hash| weak.contains(hash));
        let mut report =
            AccessReport { not_understood: plan.unsupported, ..AccessReport::default() };
        let empty = AccessImport { replace, dry_run, ..AccessImport::default() };
        let roles = plan
            .roles
            .chunks(BATCH_SIZE)
            .map(|roles| AccessImport { roles: roles.to_vec(), ..empty.clone() });
        let users = plan
            .users
            .chunks(BATCH_SIZE)
            .map(|users| AccessImport { users: users.to_vec(), ..empty.clone() });
        for batch in roles.chain(users) {
            let result: ImportReport = server.post_json(PATH, &AccessChange::Import(batch)).await?;
            report.changed.extend(result.changed);
            report.disabled.extend(result.disabled);
            report.not_understood.extend(result.not_understood);
            report.taken.extend(result.taken);
        }
        for line in &mut report.disabled {
            let Some(name) = line.strip_prefix("user ") else { continue };
            if plan.weak.contains(name) {
                *line = format!("user {name}: has the Nacos default password");
            } else if plan.without_hash.contains(name) {
                *line = format!("user {name}: {NO_HASH}");
            }
        }
        Ok(report)
    }
}

/// Returns those of `hashes` that are hashes of Nacos's default password. Checking one takes about
/// 0.1 s of CPU time.
fn default_password_hashes(hashes: BTreeSet<String>) -> BTreeSet<String> {
    let hashes: Vec<_> = hashes.into_iter().collect();
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let is_weak = |hash: &&String| bcrypt::verify(DEFAULT_PASSWORD, hash).unwrap_or(false);
    std::thread::scope(|scope| {
        let parts = hashes.chunks(hashes.len().div_ceil(processors).max(1));
        let find = |part: &[String]| part.iter().filter(is_weak).cloned().collect::<Vec<_>>();
        let tasks: Vec<_> = parts.map(|part| scope.spawn(move || find(part))).collect();
        tasks.into_iter().flat_map(|task| task.join().unwrap_or_default()).collect()
    })
}

impl ImportPlan {
    fn new(tables: &AccessTables, is_weak: impl Fn(&String) -> bool) -> Self {
        let AccessTables { users, roles, permissions } = tables;
        let mut plan = Self::default();
        let text = |row: &ColumnValues, column: &str| row.get(column).cloned().unwrap_or_default();
        let mut all: BTreeMap<String, BTreeSet<Permission>> = BTreeMap::new();
        let mut roles_by_user: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for row in roles {
            let role = text(row, "role");
            all.entry(role.clone()).or_default();
            roles_by_user.entry(text(row, "username")).or_default().insert(role);
        }
        for row in permissions {
            let permission =
                Permission { resource: text(row, "resource"), action: text(row, "action") };
            all.entry(text(row, "role")).or_default().insert(permission);
        }
        // Do not import the permissions of Nacos's admin role, because administrators have every
        // permission.
        all.remove(ADMIN_ROLE);
        plan.roles =
            all.into_iter().map(|(name, permissions)| NewRole { name, permissions }).collect();
        let users: BTreeMap<_, _> = users.iter().map(|row| (text(row, "username"), row)).collect();
        for (name, row) in users {
            let mut roles = roles_by_user.remove(&name).unwrap_or_default();
            let is_admin = roles.remove(ADMIN_ROLE);
            // Drop invalid role names from the user. The server reports each of them when it
            // imports the roles themselves.
            roles.retain(|role| check_name("role", role).is_ok());
            if let Some(ldap_user) = name.strip_prefix(LDAP_PREFIX) {
                plan.unsupported.push(ldap_advice(ldap_user, &roles));
                continue;
            }
            let mut hash = row.get("password").filter(|hash| is_hash(hash));
            if hash.is_none() {
                plan.without_hash.insert(name.clone());
            }
            let mut is_disabled = FALSE_VALUES.contains(&&*text(row, "enabled").to_lowercase());
            if hash.is_some_and(&is_weak) {
                hash = None;
                is_disabled = true;
                plan.weak.insert(name.clone());
            }
            plan.users.push(NewUser {
                name,
                hash: hash.cloned(),
                roles,
                is_admin,
                is_disabled,
                awaits_credential: false,
            });
        }
        for (name, roles) in roles_by_user {
            let roles = Vec::from_iter(roles).join(", ");
            plan.unsupported.push(format!("user {name}: has roles ({roles}) but no account"));
        }
        plan
    }
}

/// Returns the report line for an LDAP user, who needs a role mapping instead of an account.
fn ldap_advice(ldap_user: &str, roles: &BTreeSet<String>) -> String {
    let roles: String =
        roles.iter().map(|role| format!(" --role {}", shell::quote(role))).collect();
    let advice = if roles.is_empty() {
        "no roles to import".to_owned()
    } else {
        let ldap_user = shell::quote(ldap_user);
        format!("run quorate issuer add {ldap_user} --url ldap --claim sub={ldap_user}{roles}")
    };
    format!("user {LDAP_PREFIX}{ldap_user}: LDAP user; {advice}")
}

/// Formats the report for the terminal.
pub(crate) fn format_report(report: &AccessReport, replace: bool, dry_run: bool) -> String {
    let mut text = String::new();
    let changed_title = if replace {
        "CHANGED"
    } else {
        "CHANGED: these differ in Quorate; pass --replace to overwrite them"
    };
    let disabled_title = "DISABLED: run quorate user password NAME, then quorate user enable NAME";
    for (title, lines) in [
        ("NEW", &report.taken),
        (changed_title, &report.changed),
        (disabled_title, &report.disabled),
        ("UNSUPPORTED", &report.not_understood),
    ] {
        if !lines.is_empty() {
            text.push_str(&format!("{title}\n"));
            text.extend(lines.iter().map(|line| format!("  {line}\n")));
        }
    }
    if text.is_empty() {
        text.push_str("already up to date\n");
    }
    if dry_run {
        text.push_str("dry run: nothing was written\n");
    }
    text
}
