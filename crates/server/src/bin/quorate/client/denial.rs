//! Explains a 403 response, with advice that fits the credential that the request carried.

use std::path::PathBuf;

use quorate::codec::form::decode;
use serde::Deserialize;

/// Nacos's message prefixes for a failed authentication and for a missing permission.
const UNAUTHENTICATED: &str = "Code: 401, Message: ";
const FORBIDDEN: &str = "Code: 403, Message: ";

/// The credential that a request carried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CredentialKind {
    None,
    /// The password of this user.
    Password(String),
    /// The token that `quorate login` saved for this user.
    SavedLogin(String),
    Token,
    /// The operator key in this file.
    OperatorKey(PathBuf),
    ClusterSecret,
}

impl CredentialKind {
    /// Returns a noun phrase for messages.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::None => "none".to_owned(),
            Self::Password(user) => format!("the password of user {user:?}"),
            Self::SavedLogin(user) => format!("the saved login of user {user:?}"),
            Self::Token => "the token".to_owned(),
            Self::OperatorKey(file) => format!("the operator key in {}", file.display()),
            Self::ClusterSecret => "the cluster secret".to_owned(),
        }
    }

    /// Returns what to do if the server does not accept the credential.
    const fn advice_if_rejected(&self) -> &'static str {
        match self {
            Self::None => {
                "Run `quorate login`, or pass --username or --token-file. On the node's host, you can \
                 instead pass --data-dir as a user who can read that directory"
            }
            Self::Password(_) => "Check that the user exists and is enabled",
            Self::SavedLogin(_) => {
                "Run `quorate login` again. If that fails, ask an administrator to check the user"
            }
            Self::Token => {
                "Check that the token belongs to this cluster and has not expired or been revoked, or \
                 create a new one with `quorate token add`"
            }
            Self::OperatorKey(_) => {
                "The key is valid only for direct connections to the node that uses that directory. \
                 Pass the right --data-dir, or run `quorate login`"
            }
            Self::ClusterSecret => {
                "Check that the file matches the nodes' cluster_secret_file, and that this host's clock \
                 is within 60 s of theirs"
            }
        }
    }

    /// Returns what to do if the credential is valid but lacks a permission.
    const fn advice_if_forbidden(&self) -> &'static str {
        match self {
            Self::None | Self::OperatorKey(_) => self.advice_if_rejected(),
            Self::Password(_) | Self::SavedLogin(_) => {
                "Ask an administrator for the permission (`quorate role grant`, or the teams file for \
                 a `team:` role), or use another user"
            }
            Self::Token => {
                "Ask an administrator to grant the permission to one of the token's roles (`quorate \
                 role grant`, or the teams file for a `team:` role), or use another token"
            }
            Self::ClusterSecret => {
                "The cluster secret authorizes only the cluster and backup commands. Use --username \
                 or --token-file instead"
            }
        }
    }
}

/// A 403 response and its request.
pub(super) struct Denial<'a> {
    pub(super) credential: CredentialKind,
    /// The method and the path, without the query.
    pub(super) request: String,
    /// The server's explanation of the denial, from the `quorate-denied` response header.
    pub(super) header: Option<&'a [u8]>,
    pub(super) body: &'a [u8],
}

/// The JSON fields of an error response that can hold its message, depending on the API version.
#[derive(Deserialize)]
struct ErrorBody {
    data: Option<String>,
    message: Option<String>,
}

impl Denial<'_> {
    /// Returns the error message, or `None` if the response is not one of Quorate's.
    pub(super) fn explain(&self) -> Option<String> {
        let Self { credential, request, header, body } = self;
        let ErrorBody { data, message } = serde_json::from_slice(body).ok()?;
        let message = data.or(message)?;
        let detail = header.and_then(|header| decode(header).ok());
        let is_anonymous = *credential == CredentialKind::None;
        if let Some(reason) = message.strip_prefix(UNAUTHENTICATED) {
            let advice = credential.advice_if_rejected();
            if is_anonymous {
                let detail = detail.as_deref().unwrap_or("no credentials were given");
                return Some(format!("authentication required: {detail}. {advice}"));
            }
            let name = credential.describe();
            let cause = describe_rejection(reason);
            return Some(format!(
                "authentication failed: the server rejected {name}{cause}. {advice}"
            ));
        }
        if message.starts_with(FORBIDDEN) {
            let fallback = || format!("{} does not authorize {request}", credential.describe());
            let detail = detail.map_or_else(fallback, Into::into);
            // No role can grant access to the access control routes, so advise using an
            // administrator.
            let advice = if request.contains("/quorate/v1/access") {
                "Use the credentials of an administrator"
            } else {
                credential.advice_if_forbidden()
            };
            return Some(format!("permission denied: {detail}. {advice}"));
        }
        // Any other denial means that access control is not enforced, which limits administration
        // to the node's host. The cluster and backup routes also accept the cluster secret.
        let is_for_secret =
            ["/quorate/v1/cluster", "/quorate/v1/backup"].iter().any(|path| request.contains(path));
        let advice = if !is_for_secret {
            "While access control is not enforced, run administrative commands on the node's host, \
             with localhost or 127.0.0.1 in --server"
        } else if *credential == CredentialKind::ClusterSecret {
            credential.advice_if_rejected()
        } else {
            "Run the command on the node's host with localhost or 127.0.0.1 in --server, \
             or pass --cluster-secret-file"
        };
        Some(format!("permission denied: {}. {advice}", message.trim().trim_end_matches('.')))
    }
}

/// Returns the clause that says why a credential was rejected. It keeps only a specific cause.
fn describe_rejection(reason: &str) -> String {
    const GENERIC: [&str; 3] = ["token invalid!", "token expired!", "User not found! Please"];
    let split = reason.split_once(" Reason: a caller with invalid or expired credentials");
    let cause = split.map_or(reason, |(cause, _)| cause);
    if !cause.contains(" Reason: ") && GENERIC.iter().any(|it| cause.starts_with(it)) {
        return ", which is invalid or has expired".to_owned();
    }
    format!(" ({})", cause.trim_end_matches(['.', '!']))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_PERMISSION: &str = r#"{"message":"Code: 403, Message: authorization failed!."}"#;

    fn explain(credential: CredentialKind, header: Option<&str>, body: &str) -> Option<String> {
        let header = header.map(str::as_bytes);
        let body = body.as_bytes();
        Denial { credential, request: "POST /quorate/v1/backup".to_owned(), header, body }.explain()
    }

    #[test]
    fn missing_permission_shows_the_header_or_the_request() {
        let header = "user%20%22ci%22+does+not+have+write+permission+on+%22a%2Bb%22";
        for (header, expected) in [
            (Some(header), "user \"ci\" does not have write permission on \"a+b\""),
            (Some("%ff"), "the token does not authorize POST /quorate/v1/backup"),
            (None, "the token does not authorize POST /quorate/v1/backup"),
        ] {
            let message = explain(CredentialKind::Token, header, NO_PERMISSION).unwrap();
            let start = format!("permission denied: {expected}. Ask an administrator");
            assert!(message.starts_with(&start), "{message}");
        }
    }

    #[test]
    fn host_restriction_suggests_the_secret_unless_it_was_sent() {
        let body = r#"{"message":"local requests only"}"#;
        let anonymous = explain(CredentialKind::None, None, body).unwrap();
        assert!(anonymous.ends_with("or pass --cluster-secret-file"), "{anonymous}");
        let signed = explain(CredentialKind::ClusterSecret, None, body).unwrap();
        assert!(signed.contains("Check that the file matches"), "{signed}");
    }

    #[test]
    fn rejection_keeps_only_a_specific_cause() {
        let generic = "Reason: a caller with invalid or expired credentials does not have access";
        for (reason, expected) in [
            (format!("token invalid!. {generic}"), ", which is invalid or has expired"),
            (format!("wrong audience. {generic}"), " (wrong audience)"),
            ("token invalid!. Reason: blocked".to_owned(), " (token invalid!. Reason: blocked)"),
        ] {
            assert_eq!(describe_rejection(&reason), expected);
        }
    }

    #[test]
    fn response_of_a_proxy_is_not_explained() {
        assert_eq!(explain(CredentialKind::Token, None, "<h1>Forbidden</h1>"), None);
    }
}
