//! Validation of the LDAP settings.

use std::convert::Infallible;
use std::net::IpAddr;
use std::path::PathBuf;

use hyper::Uri;
use rustls::pki_types::CertificateDer;

use super::error::{SettingPathError, ValueError};
use super::reader::SettingsReader;
use crate::auth::{BindAccount, LdapSettings};
use crate::codec::text_encoding;
use crate::platform::tls::files::client_config;

const URL: &str = "ldap_url";
const USER_ATTRIBUTE: &str = "ldap_user_attribute";
const MAX_NESTED_GROUP_DEPTH: usize = 16;

impl SettingsReader {
    /// Returns the LDAP settings, or `None` if LDAP is not configured or a setting is invalid.
    pub(super) fn ldap(&mut self, authorities: &[CertificateDer<'static>]) -> Option<LdapSettings> {
        let url = self.value(URL, parse_url);
        let base = self.value("ldap_base", parse_dn);
        let filter = self.value_or_default("ldap_filter", filter);
        let bind = self.value("ldap_bind", parse_dn);
        let password = self.value("ldap_password_file", password);
        let revalidation_interval = self.duration("ldap_revalidate_interval", 1_000..=86_400_000);
        let user_attribute =
            self.value(USER_ATTRIBUTE, |text| Ok::<_, Infallible>(text.trim().to_owned()));
        let group_base = self.value("ldap_group_base", parse_dn);
        let nested_group_depth = self.count("ldap_nested_group_depth", 0..=MAX_NESTED_GROUP_DEPTH);
        if let Some(name) = user_attribute.as_ref().filter(|name| !is_attribute_name(name)) {
            self.reject(USER_ATTRIBUTE, &format!("{name:?} is not an attribute name, such as uid"));
        }
        let others = [
            "ldap_filter",
            "ldap_bind",
            "ldap_password_file",
            "ldap_revalidate_interval",
            USER_ATTRIBUTE,
            "ldap_group_base",
            "ldap_nested_group_depth",
        ];
        if !self.are_valid(&[URL, "ldap_base"]) || !self.are_valid(&others) {
            return None;
        }
        if bind.is_some() != password.is_some() {
            self.reject("ldap_bind", "ldap_bind and ldap_password_file must be set together");
        }
        let Some((url, is_loopback)) = url else {
            if base.is_some() || others.iter().any(|key| self.names.has(key)) {
                self.reject(URL, "required when other LDAP settings are set");
            }
            return None;
        };
        let Some(base) = base else {
            self.reject("ldap_base", "required when ldap_url is set");
            return None;
        };
        match client_config(authorities) {
            Ok(tls) => {
                let login_attributes = login_attributes(&filter);
                Some(LdapSettings {
                    url,
                    is_loopback,
                    revalidation_interval,
                    group_base: group_base.unwrap_or_else(|| base.clone()),
                    base,
                    filter,
                    user_attribute: user_attribute
                        .unwrap_or_else(|| default_user_attribute(&login_attributes)),
                    login_attributes,
                    nested_group_depth,
                    bind: bind
                        .zip(password)
                        .map(|(dn, (path, password))| BindAccount::new(dn, path, password)),
                    tls: tls.into(),
                })
            }
            Err(reason) => {
                self.reject(URL, &reason.to_string());
                None
            }
        }
    }
}

/// Validates an LDAP URL. Returns the URL and whether its host is loopback.
fn parse_url(text: &str) -> Result<(String, bool), ValueError> {
    let invalid = || ValueError::LdapUrl(text.to_owned());
    let uri: Uri = text.trim().parse().map_err(|_| invalid())?;
    let is_known = matches!(uri.scheme_str(), Some("ldap" | "ldaps")) && uri.path().len() <= 1;
    let authority = uri.authority().filter(|it| is_known && !it.as_str().contains('@'));
    let host = authority.ok_or_else(invalid)?.host().trim_matches(['[', ']']);
    if host.is_empty() {
        return Err(invalid());
    }
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    Ok((text.trim().to_owned(), is_loopback))
}

/// Checks that a value looks like a distinguished name.
fn parse_dn(text: &str) -> Result<String, ValueError> {
    let invalid =
        || ValueError::unexpected(text, "a distinguished name, such as dc=example,dc=org");
    let is_name = text.split_once('=').is_some_and(|(attribute, _)| !attribute.trim().is_empty());
    if is_name { Ok(text.trim().to_owned()) } else { Err(invalid()) }
}

fn filter(text: &str) -> Result<String, ValueError> {
    // The placeholder `{}` for the login name must be a whole attribute value, as in `(uid={})`, so
    // that it never matches a substring.
    let compares_whole_values = text.matches("{}").count() == text.matches("={})").count();
    let is_valid = text.starts_with('(') && text.contains("={})") && compares_whole_values;
    if is_valid {
        Ok(text.to_owned())
    } else {
        Err(ValueError::unexpected(text, "an LDAP filter such as (uid={})"))
    }
}

/// Returns the attributes that a filter compares with the login name.
fn login_attributes(filter: &str) -> Vec<String> {
    let mut parts: Vec<_> = filter.split("={}").collect();
    parts.pop();
    parts.into_iter().filter_map(|before| before.rsplit('(').next()).map(str::to_owned).collect()
}

/// Returns the default attribute for user names, chosen from those that the filter compares with
/// the login name: `uid` or `sAMAccountName` if present, and otherwise the first.
fn default_user_attribute(login_attributes: &[String]) -> String {
    let is_account_name =
        |name: &&String| ["uid", "sAMAccountName"].iter().any(|it| it.eq_ignore_ascii_case(name));
    let chosen = login_attributes.iter().find(is_account_name).or(login_attributes.first());
    chosen.cloned().unwrap_or_default()
}

fn is_attribute_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')
}

fn password(path: &str) -> Result<(PathBuf, String), SettingPathError> {
    let text = text_encoding::read_secret_file(path.as_ref())?;
    if text.is_empty() {
        Err(SettingPathError::EmptyFile(path.to_owned()))
    } else {
        Ok((path.into(), text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_attribute_defaults_to_account_name_in_filter() {
        for (filter, expected) in [
            ("(uid={})", "uid"),
            ("(&(objectClass=person)(|(mail={})(uid={})))", "uid"),
            ("(|(userPrincipalName={})(samaccountname={}))", "samaccountname"),
            ("(&(uid=*)(|(mail={})(cn={})))", "mail"),
        ] {
            assert_eq!(default_user_attribute(&login_attributes(filter)), expected, "{filter}");
        }
    }

    #[test]
    fn ldap_url_requires_scheme_and_host() {
        for (text, expected) in [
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
            assert_eq!(
                parse_url(text).ok().map(|(_, is_loopback)| is_loopback),
                expected,
                "{text}"
            );
        }
    }
}
