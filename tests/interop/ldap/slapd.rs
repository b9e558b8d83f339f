//! A real OpenLDAP server with the ppolicy overlay, and Quorate nodes that authenticate against it.

use std::collections::HashSet;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use ldap3::{Ldap, LdapConnAsync, LdapResult, Mod};
use tokio::process::{Child, Command};

use crate::clients::{install_once, run};
use crate::harness::{Cluster, Options, READY_TIMEOUT, quorate, wait_until};

/// The Debian packages of the server and its libraries.
const PACKAGES: [&str; 7] =
    ["slapd", "libldap-2.5-0", "libltdl7", "libodbc2", "libperl5.36", "libsasl2-2", "libwrap0"];
pub(super) const SUFFIX: &str = "dc=example,dc=org";

/// Status attributes of Active Directory and 389 Directory Server. slapd stores them but does not enforce them.
const FOREIGN_ATTRIBUTES: [&str; 6] = [
    "userAccountControl",
    "msDS-User-Account-Control-Computed",
    "msDS-UserAccountDisabled",
    "accountExpires",
    "nsAccountLock",
    "accountUnlockTime",
];

const ENTRIES: &str = "\
dn: dc=example,dc=org
objectClass: dcObject
objectClass: organization
dc: example
o: example

dn: cn=policy,dc=example,dc=org
objectClass: device
objectClass: pwdPolicy
cn: policy
pwdAttribute: 2.5.4.35
pwdLockout: TRUE
pwdLockoutDuration: 3600

dn: cn=reader,dc=example,dc=org
objectClass: person
cn: reader
sn: reader
userPassword: reads

dn: ou=people,dc=example,dc=org
objectClass: organizationalUnit
ou: people

dn: ou=groups,dc=example,dc=org
objectClass: organizationalUnit
ou: groups

dn: ou=projects,dc=example,dc=org
objectClass: organizationalUnit
ou: projects
";

/// Returns the LDIF of a user whose password is `secret`.
pub(super) fn user(name: &str) -> String {
    format!(
        "dn: uid={name},ou=people,{SUFFIX}\nobjectClass: inetOrgPerson\nuid: {name}\ncn: {name}\n\
         sn: {name}\nmail: {name}@example.org\nuserPassword: secret\n"
    )
}

/// Returns the LDIF of a group. `dn` and `members` are DNs relative to `SUFFIX`.
pub(super) fn group(dn: &str, members: &[&str]) -> String {
    let members: Vec<_> = members.iter().map(|it| format!("member: {it},{SUFFIX}\n")).collect();
    // slapadd adds the `cn` from the DN.
    format!("dn: {dn},{SUFFIX}\nobjectClass: groupOfNames\n{}", members.concat())
}

pub(super) fn fixture(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
    directory.join(name).to_str().unwrap().to_owned()
}

/// Unpacks the packages instead of installing them, which would start a system service.
async fn unpacked() -> PathBuf {
    install_once("slapd", async |directory| {
        let mut download = Command::new("apt-get");
        run(download.arg("download").args(PACKAGES).current_dir(&directory)).await?;
        for package in std::fs::read_dir(&directory).unwrap().map(|it| it.unwrap().path()) {
            if package.extension().is_some_and(|it| it == "deb") {
                run(Command::new("dpkg").arg("-x").arg(package).arg(directory.join("root")))
                    .await?;
            }
        }
        Ok(directory.join("root"))
    })
    .await
}

pub(super) struct Slapd {
    pub(super) plain: String,
    pub(super) secure: String,
    /// The URL of the TLS port, at an address that the server certificate does not cover.
    pub(super) wrong_name: String,
    _process: Child,
    home: tempfile::TempDir,
}

impl Slapd {
    pub(super) async fn start(entries: &[String]) -> Self {
        Self::start_with(entries, &fixture("server"), "").await
    }

    /// Starts a server with the files `certificate`.pem and `certificate`.key and additional global settings.
    pub(super) async fn start_with(entries: &[String], certificate: &str, global: &str) -> Self {
        let (root, home) = (unpacked().await, tempfile::tempdir().unwrap());
        let file = |name: &str| home.path().join(name);
        std::fs::create_dir(file("db")).unwrap();
        std::fs::write(file("entries"), format!("{ENTRIES}\n{}", entries.join("\n"))).unwrap();
        let mut settings = String::new();
        for schema in ["core", "cosine", "inetorgperson", "nis"] {
            settings += &format!("include {}/etc/ldap/schema/{schema}.schema\n", root.display());
        }
        for (number, name) in FOREIGN_ATTRIBUTES.iter().enumerate() {
            settings += &format!("attributetype ( 2.999.{number} NAME '{name}' SUP name )\n");
        }
        settings += &format!(
            "modulepath {}/usr/lib/ldap\nmoduleload back_mdb\nmoduleload ppolicy\n\
             TLSCertificateFile \"{certificate}.pem\"\nTLSCertificateKeyFile \"{certificate}.key\"\n\
             {global}\n\
             database mdb\nsuffix {SUFFIX}\nrootdn cn=admin,{SUFFIX}\nrootpw admin\ndirectory {}\ndbnosync\n\
             overlay ppolicy\nppolicy_default cn=policy,{SUFFIX}\n",
            root.display(),
            file("db").display(),
        );
        std::fs::write(file("slapd.conf"), settings).unwrap();
        let slapd = || {
            let mut command = Command::new(root.join("usr/sbin/slapd"));
            command.env("LD_LIBRARY_PATH", root.join("usr/lib/x86_64-linux-gnu"));
            command.kill_on_drop(true).stdin(Stdio::null()).stderr(Stdio::null());
            command
        };
        let mut adding = slapd();
        adding.args(["-T", "add", "-f"]).arg(file("slapd.conf")).arg("-l").arg(file("entries"));
        run(&mut adding).await.expect("valid entries");
        let reserved = ["127.0.0.1:0"; 2].map(|any| TcpListener::bind(any).unwrap());
        let [port, tls_port] = reserved.map(|it| it.local_addr().unwrap().port());
        let plain = format!("ldap://127.0.0.1:{port}");
        let secure = format!("ldaps://127.0.0.1:{tls_port}");
        let wrong_name = format!("ldaps://127.0.0.3:{tls_port}");
        let mut serving = slapd();
        let urls = format!("{plain} {secure} {wrong_name}");
        serving.args(["-d", "0", "-h", &urls, "-f"]).arg(file("slapd.conf"));
        let process = serving.spawn().expect("slapd starts");
        wait_until("slapd to listen", READY_TIMEOUT, async || {
            TcpStream::connect(("127.0.0.1", port)).ok()
        })
        .await;
        let slapd = Self { plain, secure, wrong_name, _process: process, home };
        slapd.write("bind-password", "reads\n");
        slapd
    }

    /// Writes a file in the server's temporary directory and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> String {
        let path = self.home.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// Starts a node that uses this server. `flags` override the defaults. Each of `mappings` is a namespace and
    /// the claim that grants read and write access to it.
    pub(super) async fn node(&self, flags: &[(&str, &str)], mappings: &[(&str, &str)]) -> Cluster {
        let options = Options::default()
            .with("--auth", "enforce")
            .with("--first-password-file", self.write("local-password", "local"))
            .with("--issuer-ca-file", fixture("ca.pem"))
            .with("--ldap-url", self.plain.clone())
            .with("--ldap-revalidate-interval", "1s")
            .with("--ldap-base", SUFFIX)
            .with("--ldap-bind", format!("cn=reader,{SUFFIX}"))
            .with("--ldap-password-file", self.home.path().join("bind-password").to_str().unwrap());
        let mut cluster = Cluster::prepare_standalone(&options).await;
        for (flag, value) in flags {
            cluster.node(0).set_flag(flag, value);
        }
        cluster.start_all();
        cluster.wait_ready().await;
        for &(name, claim) in mappings {
            run_cli(&cluster, &["role", "grant", name, &format!("{name}:*:*"), "rw"]).await;
            let add = ["issuer", "add", name, "--url", "ldap", "--claim", claim, "--role", name];
            run_cli(&cluster, &add).await;
        }
        cluster
    }

    async fn as_admin(&self, request: impl AsyncFnOnce(&mut Ldap) -> LdapResult) {
        let (connection, mut ldap) = LdapConnAsync::new(&self.plain).await.unwrap();
        let requesting = async {
            let bound = ldap.simple_bind(&format!("cn=admin,{SUFFIX}"), "admin").await;
            bound.unwrap().success().unwrap();
            request(&mut ldap).await.success().unwrap();
        };
        tokio::select! {
            () = requesting => {}
            ended = connection.drive() => panic!("{ended:?}"),
        }
    }

    pub(super) async fn delete(&self, dn: &str) {
        self.as_admin(async |ldap| ldap.delete(&format!("{dn},{SUFFIX}")).await.unwrap()).await;
    }

    /// Replaces the values of an attribute. It sends LDAP's Relax Rules control, which permits
    /// writing operational attributes.
    pub(super) async fn replace(&self, dn: &str, attribute: &str, values: &[&str]) {
        let change = Mod::Replace(attribute, values.iter().copied().collect::<HashSet<_>>());
        let dn = format!("{dn},{SUFFIX}");
        self.as_admin(async |ldap| {
            ldap.with_controls(ldap3::controls::RelaxRules).modify(&dn, vec![change]).await.unwrap()
        })
        .await;
    }
}

/// Runs a CLI command as the node's operator.
pub(super) async fn run_cli(cluster: &Cluster, args: &[&str]) {
    let server = format!("http://{}", cluster.client(0).address());
    let data = cluster.nodes()[0].data_dir();
    quorate(&[args, &["--server", &server, "--data-dir", data.to_str().unwrap()]].concat())
        .await
        .expect_success();
}
