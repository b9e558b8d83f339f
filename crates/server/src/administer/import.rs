//! `quorate access import`: users, roles and permissions of a Nacos cluster, from its API or from its tables.
#![expect(clippy::indexing_slicing, reason = "what a JSON value has not is null there")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde_json::{Value, json};

use super::access::{PATH, Password, ask, read_password};
use super::client::{Reach, Remote};
use super::nacos::{ColumnValues, Nacos, PERMISSIONS, ROLES, USERS};
use super::show::complain;
use super::{good, tables};
use crate::access::is_hash;
use crate::operations::access::{ADMIN_ROLE, check_name};

/// Users and roles that are sent at one time.
const AT_ONCE: usize = 500;
/// Checks that take long enough to be told.
const MANY: usize = 100;
/// Before the names of users that Nacos has seen in a directory.
const OF_DIRECTORY: &str = "LDAP_";
/// Of a line.
const END: [char; 2] = ['\r', '\n'];
/// The password that Nacos's first user had.
const FIRST_PASSWORD: &str = "nacos";
/// From 2.4 on.
const UNTOLD: &str = "that server does not tell its password; the table users has it";
/// The lists of the report, and what they are called.
const LISTS: [(&str, &str); 4] = [
    ("taken", "TAKEN"),
    ("changed", "CHANGED"),
    ("disabled", "DISABLED"),
    ("notUnderstood", "NOT UNDERSTOOD"),
];

/// Where the users are.
#[derive(Debug)]
pub(crate) enum UserSource {
    /// A server, and whoever administers it.
    Server { url: String, login: Option<(String, Password)> },
    /// Files of `mysql --batch`.
    Tables { users: PathBuf, roles: Option<PathBuf>, permissions: Option<PathBuf> },
}

/// What to take over, and to which node.
#[derive(Debug)]
pub(crate) struct ImportTask {
    pub(crate) reach: Reach,
    pub(crate) is_json: bool,
    pub(crate) origin: UserSource,
    pub(crate) replace: bool,
    pub(crate) dry_run: bool,
}

/// The three tables of a Nacos cluster.
#[derive(Default)]
pub(super) struct AccessTables {
    pub(super) users: Vec<ColumnValues>,
    pub(super) roles: Vec<ColumnValues>,
    pub(super) permissions: Vec<ColumnValues>,
}

/// What is to be here, and lines for the report about what cannot be.
#[derive(Default)]
struct ImportPlan {
    users: Vec<Value>,
    roles: Vec<Value>,
    /// Users whose password everybody knows.
    weak: BTreeSet<String>,
    /// Users whose password the server does not tell.
    untold: BTreeSet<String>,
    not_understood: Vec<String>,
}

impl ImportTask {
    pub(super) async fn perform(self) -> Result<String, String> {
        let Self { reach, is_json, origin, replace, dry_run } = self;
        let tables = origin.read(&reach).await?;
        let report = tables.take_over(&Remote::open(&reach)?, replace, dry_run).await?;
        Ok(if is_json {
            format!("{:#}\n", json!(report))
        } else {
            shown(&report, replace, dry_run)
        })
    }
}

/// Lines by the list that they are in.
pub(super) type AccessReport = BTreeMap<&'static str, Vec<Value>>;

impl AccessTables {
    /// Those of a server.
    ///
    /// # Errors
    /// Why not, as a sentence.
    pub(super) async fn of(nacos: &Nacos) -> Result<Self, String> {
        Ok(Self {
            users: nacos.rows(USERS).await?,
            roles: nacos.rows(ROLES).await?,
            permissions: nacos.rows(PERMISSIONS).await?,
        })
    }

    /// Writes what is not there yet, and says what came of it.
    ///
    /// # Errors
    /// Why not, as a sentence.
    pub(super) async fn take_over(
        &self,
        server: &Remote,
        replace: bool,
        dry_run: bool,
    ) -> Result<AccessReport, String> {
        let hashes = self.users.iter().filter_map(|row| row.get("password"));
        let hashes: BTreeSet<_> = hashes.filter(|hash| is_hash(hash)).cloned().collect();
        if hashes.len() > MANY {
            let count = hashes.len();
            complain(&format!(
                "tries the password {FIRST_PASSWORD} with {count} users, some ten a second"
            ));
        }
        let weak = weak(hashes);
        let wanted = ImportPlan::of(self, |hash| weak.contains(hash));
        let mut report: AccessReport = LISTS.map(|(key, _)| (key, Vec::new())).into();
        let not_understood = wanted.not_understood.into_iter().map(Value::from);
        report.entry("notUnderstood").or_default().extend(not_understood);
        for (key, all) in [("roles", wanted.roles), ("users", wanted.users)] {
            for part in all.chunks(AT_ONCE) {
                let import = json!({key: part, "replace": replace, "dryRun": dry_run});
                let done = good(&server.post(PATH, &json!({"import": import})).await?)?;
                for (list, held) in &mut report {
                    held.extend(done[*list].as_array().cloned().unwrap_or_default());
                }
            }
        }
        for line in report.entry("disabled").or_default() {
            let name = line.as_str().and_then(|line| line.strip_prefix("user "));
            let Some(name) = name else { continue };
            if wanted.weak.contains(name) {
                *line = format!("user {name}: its password was {FIRST_PASSWORD}").into();
            } else if wanted.untold.contains(name) {
                *line = format!("user {name}: {UNTOLD}").into();
            }
        }
        Ok(report)
    }
}

impl UserSource {
    async fn read(self, reach: &Reach) -> Result<AccessTables, String> {
        match self {
            Self::Server { url, login } => {
                let login = credentials(login)?;
                let login = login.as_ref().map(|(name, password)| (&**name, &**password));
                let nacos = Nacos::open(&url, reach.ca_file.as_deref(), login, USERS).await?;
                AccessTables::of(&nacos).await
            }
            Self::Tables { users, roles, permissions } => {
                let read = |path: Option<PathBuf>, columns: &[&str]| {
                    path.map_or(Ok(Vec::new()), |path| tables::read(&path, columns))
                };
                Ok(AccessTables {
                    users: read(Some(users), &["username", "password"])?,
                    roles: read(roles, &["username", "role"])?,
                    permissions: read(permissions, &["role", "resource", "action"])?,
                })
            }
        }
    }
}

/// Name and password of somebody there.
///
/// # Errors
/// The password cannot be read.
pub(super) fn credentials(
    login: Option<(String, Password)>,
) -> Result<Option<(String, String)>, String> {
    let Some((name, password)) = login else { return Ok(None) };
    let text = match password {
        // It is there already: nobody has to write it twice.
        Password::Asked => ask("Password there: ")?.trim_end_matches(END).to_owned(),
        other @ (Password::OfFile(_) | Password::Generated) => {
            read_password(other)?.unwrap_or_default()
        }
    };
    Ok(Some((name, text)))
}

/// Those of the hashes that everybody knows the password of. Each takes a processor for a tenth of a second.
fn weak(hashes: BTreeSet<String>) -> BTreeSet<String> {
    let hashes: Vec<_> = hashes.into_iter().collect();
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let is_weak = |hash: &&String| bcrypt::verify(FIRST_PASSWORD, hash).unwrap_or(false);
    std::thread::scope(|scope| {
        let parts = hashes.chunks(hashes.len().div_ceil(processors).max(1));
        let find = |part: &[String]| part.iter().filter(is_weak).cloned().collect::<Vec<_>>();
        let tasks: Vec<_> = parts.map(|part| scope.spawn(move || find(part))).collect();
        tasks.into_iter().flat_map(|task| task.join().unwrap_or_default()).collect()
    })
}

impl ImportPlan {
    fn of(tables: &AccessTables, is_weak: impl Fn(&String) -> bool) -> Self {
        let AccessTables { users, roles, permissions } = tables;
        let mut wanted = Self::default();
        let text = |row: &ColumnValues, column: &str| row.get(column).cloned().unwrap_or_default();
        let mut all: BTreeMap<String, BTreeSet<(String, String)>> = BTreeMap::new();
        let mut of_user: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for row in roles {
            let role = text(row, "role");
            all.entry(role.clone()).or_default();
            of_user.entry(text(row, "username")).or_default().insert(role);
        }
        for row in permissions {
            let permission = (text(row, "resource"), text(row, "action"));
            all.entry(text(row, "role")).or_default().insert(permission);
        }
        // Whoever has it may do anything, whatever else it says.
        all.remove(ADMIN_ROLE);
        wanted.roles = all
            .into_iter()
            .map(|(name, permissions)| {
                let permission =
                    |(resource, action)| json!({"resource": resource, "action": action});
                let permissions: Vec<_> = permissions.into_iter().map(permission).collect();
                json!({"name": name, "permissions": permissions})
            })
            .collect();
        let users: BTreeMap<_, _> = users.iter().map(|row| (text(row, "username"), row)).collect();
        for (name, row) in users {
            let mut roles = of_user.remove(&name).unwrap_or_default();
            let is_admin = roles.remove(ADMIN_ROLE);
            // The report has these roles already: they cannot be here.
            roles.retain(|role| check_name("role", role).is_ok());
            if let Some(person) = name.strip_prefix(OF_DIRECTORY) {
                wanted.not_understood.push(of_directory(person, &roles));
                continue;
            }
            let mut hash = row.get("password").filter(|hash| is_hash(hash));
            if hash.is_none() {
                wanted.untold.insert(name.clone());
            }
            let mut is_disabled = ["0", "false"].contains(&&*text(row, "enabled"));
            if hash.is_some_and(&is_weak) {
                (hash, is_disabled) = (None, true);
                wanted.weak.insert(name.clone());
            }
            wanted
                .users
                .push(json!({"name": name, "hash": hash, "roles": roles, "isAdmin": is_admin,
                "isDisabled": is_disabled}));
        }
        wanted
    }
}

/// What to do for a user of a directory: it has no password here.
fn of_directory(person: &str, roles: &BTreeSet<String>) -> String {
    let roles: String = roles.iter().map(|role| format!(" --role {role}")).collect();
    let how = if roles.is_empty() {
        "it has no role".to_owned()
    } else {
        format!("quorate issuer add {person} --url ldap --claim sub={person}{roles}")
    };
    format!("user {OF_DIRECTORY}{person}: of a directory: {how}")
}

pub(super) fn shown(report: &AccessReport, replace: bool, dry_run: bool) -> String {
    let mut text = String::new();
    for (key, title) in LISTS {
        let Some(lines) = report.get(key).filter(|lines| !lines.is_empty()) else { continue };
        let note = match key {
            "changed" if !replace => ": differs here, and stays so without --replace",
            "disabled" => ": quorate user password NAME, then quorate user enable NAME",
            _ => "",
        };
        text.push_str(&format!("{title}{note}\n"));
        let lines = lines.iter().filter_map(Value::as_str);
        lines.for_each(|line| text.push_str(&format!("  {line}\n")));
    }
    if text.is_empty() {
        text.push_str("all of it is here already\n");
    }
    if dry_run {
        text.push_str("nothing was written\n");
    }
    text
}
