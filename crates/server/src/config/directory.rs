//! Where users are looked up who have no password here.

use std::net::IpAddr;

use hyper::Uri;
use rustls::pki_types::CertificateDer;

use super::file;
use super::reader::Reader;
use crate::access::DirectorySettings;
use crate::tls::files::trust;

const URL: &str = "ldap_url";

impl Reader {
    /// `None`: nowhere.
    pub(super) fn directory(
        &mut self,
        authorities: &[CertificateDer<'static>],
    ) -> Option<DirectorySettings> {
        let url = self.value(URL, place);
        let base = self.value("ldap_base", entry);
        let filter = self.value("ldap_filter", filter).unwrap_or_else(|| "(uid={})".to_owned());
        let bind = self.value("ldap_bind", entry);
        let password = self.value("ldap_password_file", password);
        let ask_every = self.time("ldap_ask_every", 1_000..=86_400_000, 300_000);
        let others = ["ldap_filter", "ldap_bind", "ldap_password_file", "ldap_ask_every"];
        if !self.sound(&[URL, "ldap_base"]) || !self.sound(&others) {
            return None;
        }
        if bind.is_some() != password.is_some() {
            self.refuse("ldap_bind", "needs ldap_password_file, and that needs it");
        }
        let Some((url, is_here)) = url else {
            if base.is_some() || others.iter().any(|key| self.names.has(key)) {
                self.refuse(URL, "required, because other settings of the directory are there");
            }
            return None;
        };
        let Some(base) = base else {
            self.refuse("ldap_base", "required, because ldap_url is there");
            return None;
        };
        match trust(authorities) {
            Ok(tls) => {
                let (reader, tls) = (bind.zip(password), tls.into());
                Some(DirectorySettings { url, is_here, ask_every, base, filter, reader, tls })
            }
            Err(reason) => {
                self.refuse(URL, &reason);
                None
            }
        }
    }
}

/// The URL, and whether it is on this machine.
fn place(text: &str) -> Result<(String, bool), String> {
    let refused =
        || format!("{text:?}: write ldaps://HOST[:PORT], or ldap:// for TLS after a word");
    let uri: Uri = text.trim().parse().map_err(|_| refused())?;
    let is_known = matches!(uri.scheme_str(), Some("ldap" | "ldaps")) && uri.path().len() <= 1;
    let authority = uri.authority().filter(|it| is_known && !it.as_str().contains('@'));
    let host = authority.ok_or_else(refused)?.host().trim_matches(['[', ']']);
    if host.is_empty() {
        return Err(refused());
    }
    let is_here = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    Ok((text.trim().to_owned(), is_here))
}

/// The name of an entry, which has an attribute at least.
fn entry(text: &str) -> Result<String, String> {
    let refused =
        || format!("{text:?}: write the whole name of an entry, such as dc=example,dc=org");
    let is_name = text.split_once('=').is_some_and(|(attribute, _)| !attribute.trim().is_empty());
    if is_name { Ok(text.trim().to_owned()) } else { Err(refused()) }
}

fn filter(text: &str) -> Result<String, String> {
    // The name that was found is compared with the one that was given: it must be a whole value.
    let is_whole = text.matches("{}").count() == text.matches("={})").count();
    let is_one = text.starts_with('(') && text.contains("={})") && is_whole;
    if is_one { Ok(text.to_owned()) } else { Err(format!("{text:?}: write it as (uid={{}})")) }
}

fn password(path: &str) -> Result<String, String> {
    let text = file::password(path.as_ref())?;
    if text.is_empty() { Err(format!("{path} is empty")) } else { Ok(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_urls() {
        for (text, want) in [
            ("ldaps://a.example", Some(false)),
            ("ldap://a.example:1389", Some(false)),
            ("ldap://127.0.0.1:5", Some(true)),
            ("ldap://localhost/", Some(true)),
            ("ldap:///", None),
            ("ldapi://x", None),
            ("ldap://a@b", None),
            ("ldap://a/dc=x", None),
            ("a.example", None),
        ] {
            assert_eq!(place(text).ok().map(|(_, is_here)| is_here), want, "{text}");
        }
    }
}
