//! The two-person rule: a stable identity for each user, and the check that a reviewer is not the
//! author.

use serde::{Deserialize, Serialize};

use super::caller::Caller;
use crate::auth::oidc::IssuerClaims;
use crate::auth::role_mapping::LDAP_ISSUER;
use crate::auth::session::Session;

/// The user behind a credential. Every password, login and API token of a user has the same `id`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Person {
    /// The value to compare. Unlike `name`, it does not depend on an OIDC user's display name or on
    /// the role mapping that matched.
    pub(crate) id: String,
    /// The name to display.
    pub(crate) name: String,
}

/// The reason a caller cannot review a change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReviewError {
    #[error(
        "reviews require the auth mode enforce, because other modes do not verify who the author \
         and the reviewer are; run `quorate auth enforce`"
    )]
    NotEnforced,
    #[error(
        "reviews require a user account: the operator key, the cluster secret and anonymous \
         callers cannot review; log in as a user who has the review permission"
    )]
    NoAccount,
    #[error("user {0:?} is the author of this change and cannot review it; ask another reviewer")]
    IsAuthor(String),
    #[error(
        "this change was submitted without a user account, so its author is unknown and it cannot \
         be reviewed; log in as a user and submit it again"
    )]
    UnknownAuthor,
}

impl Person {
    /// Returns the user of a session, or `None` if the session belongs to no account.
    fn from_session(session: &Session) -> Option<Self> {
        // The operator key and the cluster secret have a user name but no credential ID. They are
        // shared, so they identify no one.
        if session.user.is_empty() || session.credential.is_empty() {
            return None;
        }
        let id = match IssuerClaims::from_credential(&session.credential) {
            None => format!("user {}", session.user),
            // LDAP names ignore case. They share the prefix of local users, because a local user
            // replaces the LDAP user of the same name.
            Some(claims) if claims.string_claim("iss") == LDAP_ISSUER => {
                format!("user {}", claims.subject().to_lowercase())
            }
            // The audience is omitted, because a user can log in through several clients.
            Some(claims) => format!("oidc {} {}", claims.string_claim("iss"), claims.subject()),
        };
        Some(Self { id, name: session.user.to_string() })
    }

    /// Returns whether this is a local user. An LDAP user's `id` has the same form, but its `name`
    /// begins with the role mapping.
    pub(super) fn is_local(&self) -> bool {
        self.id.strip_prefix("user ") == Some(&self.name)
    }
}

impl Caller {
    /// Returns the caller's user, or `None` for an anonymous caller, the operator key and the
    /// cluster secret.
    pub(crate) fn person(&self) -> Option<Person> {
        Person::from_session(self.session_and_origin()?.0)
    }

    /// Checks that the caller may act as the second person for a change by `author`, and returns
    /// the caller's user. The permissions on the change's keys must be authorized separately.
    ///
    /// # Errors
    /// [`ReviewError`].
    pub(crate) fn as_reviewer(&self, author: Option<&Person>) -> Result<Person, ReviewError> {
        if !self.is_enforced() {
            return Err(ReviewError::NotEnforced);
        }
        check_second_person(self.person(), author)
    }
}

fn check_second_person(
    reviewer: Option<Person>,
    author: Option<&Person>,
) -> Result<Person, ReviewError> {
    let reviewer = reviewer.ok_or(ReviewError::NoAccount)?;
    if author.ok_or(ReviewError::UnknownAuthor)?.id == reviewer.id {
        return Err(ReviewError::IsAuthor(reviewer.name));
    }
    Ok(reviewer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn person(user: &str, credential: &str) -> Option<Person> {
        let session =
            Session { user: user.into(), credential: credential.into(), ..Session::operator() };
        Person::from_session(&session)
    }

    #[test]
    fn author_cannot_review_with_another_credential() {
        let oidc = |aud: &str| format!(r#"{{"iss":"https://id.example","sub":"7","aud":"{aud}"}}"#);
        let ldap = |sub: &str| format!(r#"{{"iss":"ldap","sub":"{sub}","groups":[]}}"#);
        for (author, reviewer) in [
            (person("ada", "password1"), person("ada", "token2")),
            (person("ada", "password1"), person("ada", "nacos-token")),
            (person("dev Ada (7)", &oidc("console")), person("ops 7", &oidc("cli"))),
            (person("dev Ada", &ldap("Ada")), person("ops ada", &ldap("ada"))),
            (person("dev ada", &ldap("ada")), person("ada", "password1")),
        ] {
            let checked = check_second_person(reviewer, author.as_ref());
            assert!(matches!(checked, Err(ReviewError::IsAuthor(_))), "{author:?}: {checked:?}");
        }
    }

    #[test]
    fn ldap_and_oidc_users_are_not_local() {
        assert!(person("ada", "password1").unwrap().is_local());
        for issuer in ["ldap", "https://id.example"] {
            let claims = format!(r#"{{"iss":"{issuer}","sub":"ada"}}"#);
            assert!(!person("dev ada", &claims).unwrap().is_local(), "{issuer}");
        }
    }

    #[test]
    fn same_subject_at_another_issuer_is_another_person() {
        let at = |issuer: &str| person("dev 7", &format!(r#"{{"iss":"{issuer}","sub":"7"}}"#));
        assert!(
            check_second_person(at("https://a.example"), at("https://b.example").as_ref()).is_ok()
        );
    }

    #[test]
    fn shared_credentials_are_neither_reviewer_nor_author() {
        let ada = person("ada", "password1");
        for session in [Session::operator(), Session::cluster_secret()] {
            let shared = Person::from_session(&session);
            let as_author = check_second_person(ada.clone(), shared.as_ref());
            assert_eq!(as_author, Err(ReviewError::UnknownAuthor));
            assert_eq!(check_second_person(shared, ada.as_ref()), Err(ReviewError::NoAccount));
        }
        assert_eq!(person("", "anonymous"), None);
        assert_eq!(Caller::unrestricted().as_reviewer(ada.as_ref()), Err(ReviewError::NotEnforced));
    }
}
