//! Stable error codes. They are sent in headers, because the bodies of Nacos's routes cannot change.
//! docs/reference/error-codes.md describes each code and its details.

use std::collections::BTreeMap;

use hyper::header::{HeaderName, HeaderValue};
use hyper::{Response, StatusCode};
use quorate_core::key::GroupKey;
use quorate_core::model::gray::MAX_GRAY_RELEASES;
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use quorate_raft::error::{ProposeError, ReadError};

use crate::codec::form::{decode, encoded};
use crate::domain::access::transaction::RecordError;
use crate::domain::operation::error::{ExceededCapacity, OperationError};
use crate::domain::operation::policy_violation::PolicyViolation;

static CODE: HeaderName = HeaderName::from_static("quorate-error");
static DETAILS: HeaderName = HeaderName::from_static("quorate-error-details");

/// Maximum size of an error detail. A longer one is omitted, because proxies commonly limit all
/// response headers to 4 KiB.
const MAX_DETAIL_BYTES: usize = 600;

/// Defines `ApiErrorCode` from pairs of a variant and the name that is sent in the header.
macro_rules! error_codes {
    ($($code:ident = $name:literal,)*) => {
        /// The kind of an error.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum ApiErrorCode { $($code,)* }

        impl ApiErrorCode {
            #[cfg(test)]
            const ALL: &[Self] = &[$(Self::$code,)*];

            const fn as_str(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }
        }
    };
}

error_codes! {
    Unauthenticated = "unauthenticated",
    PermissionDenied = "permission_denied",
    LocalOnly = "local_only",
    CrossSite = "cross_site",
    HostNotAllowed = "host_not_allowed",
    InvalidCredentials = "invalid_credentials",
    AuthUnavailable = "auth_unavailable",
    OidcDenied = "oidc_denied",
    OidcProviderError = "oidc_provider_error",
    Starting = "starting",
    NoLeader = "no_leader",
    NoQuorum = "no_quorum",
    OutcomeUnknown = "outcome_unknown",
    DiskFull = "disk_full",
    Overloaded = "overloaded",
    RateLimited = "rate_limited",
    FeatureLevel = "feature_level",
    FeatureDisabled = "feature_disabled",
    NotSupported = "not_supported",
    Unavailable = "unavailable",
    Conflict = "conflict",
    NotFound = "not_found",
    AlreadyExists = "already_exists",
    InUse = "in_use",
    ApprovalRequired = "approval_required",
    RolloutRequired = "rollout_required",
    Frozen = "frozen",
    PolicyInvalid = "policy_invalid",
    InRollout = "in_rollout",
    RolloutState = "rollout_state",
    InvalidContent = "invalid_content",
    InvalidRequest = "invalid_request",
    InvalidArchive = "invalid_archive",
    TooLarge = "too_large",
    QuotaExceeded = "quota_exceeded",
    TooManyGrayReleases = "too_many_gray_releases",
    HistoryUnreadable = "history_unreadable",
    CursorExpired = "cursor_expired",
    Internal = "internal",
}

impl ApiErrorCode {
    /// Returns the default error code for an HTTP status, or `None` if the status is not an error.
    const fn for_status(status: StatusCode) -> Option<Self> {
        Some(match status.as_u16() {
            ..400 => return None,
            403 => Self::PermissionDenied,
            404 => Self::NotFound,
            409 => Self::Conflict,
            413 => Self::TooLarge,
            429 => Self::RateLimited,
            503 => Self::Unavailable,
            400..=499 | 501 => Self::InvalidRequest,
            _ => Self::Internal,
        })
    }

    pub(crate) const fn for_read(cause: &ReadError) -> Self {
        match cause {
            ReadError::NoLeader { .. } => Self::NoLeader,
            ReadError::Behind { .. } | ReadError::IncompleteLists | ReadError::Stopped => {
                Self::Unavailable
            }
        }
    }

    pub(crate) const fn for_proposal(cause: &ProposeError) -> Self {
        match cause {
            ProposeError::NoLeader => Self::NoLeader,
            ProposeError::NoMajority { .. } => Self::NoQuorum,
            ProposeError::Overloaded { .. } | ProposeError::TooManyOpenFiles => Self::Overloaded,
            ProposeError::TooLarge { .. } => Self::TooLarge,
            ProposeError::DiskFull => Self::DiskFull,
            ProposeError::FeatureLevel { .. } => Self::FeatureLevel,
            ProposeError::OverQuota { .. } => Self::QuotaExceeded,
            ProposeError::OutcomeUnknown { .. } | ProposeError::Stopped => Self::OutcomeUnknown,
        }
    }

    const fn for_violation(violation: &PolicyViolation) -> Self {
        match violation {
            PolicyViolation::Frozen { .. } => Self::Frozen,
            PolicyViolation::ApprovalRequired { .. } => Self::ApprovalRequired,
            PolicyViolation::RolloutRequired { .. } => Self::RolloutRequired,
            PolicyViolation::InvalidStoredPolicy { .. } => Self::PolicyInvalid,
            PolicyViolation::DifferentStrategies { .. }
            | PolicyViolation::GrayPolicy { .. }
            | PolicyViolation::NamespaceProtected { .. }
            | PolicyViolation::NothingToFreeze { .. } => Self::Conflict,
            PolicyViolation::EndsFreeze { .. } => Self::Frozen,
        }
    }

    const fn for_failure(failure: &OperationError) -> Self {
        match failure {
            OperationError::CasMismatch { .. } | OperationError::GrayCasMismatch => Self::Conflict,
            OperationError::Exists { .. } => Self::AlreadyExists,
            OperationError::NotFound { .. } => Self::NotFound,
            OperationError::TooManyGrayReleases => Self::TooManyGrayReleases,
            OperationError::InUse => Self::InUse,
            OperationError::Policy { violation, .. } => Self::for_violation(violation),
            OperationError::PolicyChanged => Self::Conflict,
            OperationError::InRollout { .. } => Self::InRollout,
            OperationError::Invalid { .. } => Self::InvalidContent,
            OperationError::InvalidNote => Self::InvalidRequest,
            OperationError::OverCapacity { .. } => Self::QuotaExceeded,
            OperationError::FieldTooLong(_) | OperationError::FieldDoesNotFit { .. } => {
                Self::TooLarge
            }
            OperationError::Superseded { .. } => Self::OutcomeUnknown,
            OperationError::Propose { cause, .. } => Self::for_proposal(cause),
            OperationError::History => Self::HistoryUnreadable,
            OperationError::Read(cause) => Self::for_read(cause),
            OperationError::Work(_)
            | OperationError::BodiesInFlight
            | OperationError::ResponsesInFlight => Self::Overloaded,
        }
    }
}

/// Returns the code and the details of an error response.
pub(crate) fn read<B>(response: &Response<B>) -> (String, BTreeMap<String, String>) {
    let header = |name: &HeaderName| response.headers().get(name)?.to_str().ok();
    let implied = || ApiErrorCode::for_status(response.status()).map(|it| it.as_str());
    let pairs = header(&DETAILS).unwrap_or_default().split('&');
    let details = pairs.filter_map(|pair| {
        let (name, value) = pair.split_once('=')?;
        Some((name.to_owned(), decode(value.as_bytes()).ok()?.into_owned()))
    });
    (header(&CODE).or_else(implied).unwrap_or_default().to_owned(), details.collect())
}

/// Extracts the line and column numbers from a syntax error message.
fn position(message: &str) -> Option<[&str; 2]> {
    let (_, rest) = message.rsplit_once(" at line ")?;
    let (line, rest) = rest.split_once(" column ")?;
    let numbers = [line.trim_end_matches(','), rest.split(|it: char| !it.is_ascii_digit()).next()?];
    numbers.iter().all(|number| number.parse::<u64>().is_ok()).then_some(numbers)
}

/// Adds the details of a blocked write.
fn with_violation<R: WithErrorCode>(response: R, violation: &PolicyViolation) -> R {
    let with_key = |response: R, key: &GroupKey| {
        let [namespace, group, data_id] = key.parts();
        let response = response.with_detail("namespace", namespace).with_detail("group", group);
        response.with_detail("dataId", data_id)
    };
    match violation {
        PolicyViolation::Frozen { key, freeze } => with_key(response, key)
            .with_detail("until", &freeze.until_ms.to_string())
            .with_detail("reason", &freeze.reason),
        PolicyViolation::ApprovalRequired { key, approvals, .. } => {
            with_key(response, key).with_detail("approvals", &approvals.to_string())
        }
        PolicyViolation::RolloutRequired { key, strategy, .. } => {
            with_key(response, key).with_detail("strategy", strategy)
        }
        PolicyViolation::EndsFreeze { namespace, until_ms } => response
            .with_detail("namespace", namespace)
            .with_detail("group", POLICY_GROUP)
            .with_detail("dataId", POLICY_DATA_ID)
            .with_detail("until", &until_ms.to_string())
            .with_detail("reason", ""),
        PolicyViolation::InvalidStoredPolicy { namespace, .. } => {
            response.with_detail("namespace", namespace)
        }
        PolicyViolation::DifferentStrategies { .. }
        | PolicyViolation::GrayPolicy { .. }
        | PolicyViolation::NamespaceProtected { .. }
        | PolicyViolation::NothingToFreeze { .. } => response,
    }
}

/// Adds the error headers to a response.
pub(crate) trait WithErrorCode: Sized {
    /// Sets the error code header, and removes the detail headers of any previous code.
    fn with_code(self, code: ApiErrorCode) -> Self;

    /// Adds a named detail of the error, such as the kind of resource that was not found.
    fn with_detail(self, name: &str, value: &str) -> Self;

    /// Derives the code from the status, unless the response has a code or is not an error.
    fn with_default_code(self) -> Self;

    /// Sets the code and details for an access control record that already exists or was not found.
    fn with_record(self, record: &RecordError) -> Self {
        let code = if record.exists { ApiErrorCode::AlreadyExists } else { ApiErrorCode::NotFound };
        self.with_code(code).with_detail("kind", record.kind).with_detail("name", &record.name)
    }

    /// Sets the code and details of a failed operation.
    fn with_code_of(self, failure: &OperationError) -> Self {
        let response = self.with_code(ApiErrorCode::for_failure(failure));
        if let OperationError::Invalid { text, .. } = failure
            && let Some([line, column]) = position(text)
        {
            response.with_detail("line", line).with_detail("column", column)
        } else if let OperationError::OverCapacity { limit, key, .. } = failure {
            let limit = match limit {
                ExceededCapacity::GroupQuota => "group",
                ExceededCapacity::NamespaceQuota => "namespace",
                ExceededCapacity::Size => "size",
            };
            let response = response.with_detail("limit", limit).with_detail("group", key.group());
            response.with_detail("namespace", key.namespace())
        } else if failure.is_over_quota() {
            response.with_detail("limit", "data")
        } else if let OperationError::Propose {
            cause: ProposeError::FeatureLevel { required, has },
            ..
        } = failure
        {
            let response = response.with_detail("required", &required.to_string());
            response.with_detail("current", &has.to_string())
        } else if let OperationError::Policy { violation, .. } = failure {
            with_violation(response, violation)
        } else if let OperationError::InRollout { rollout } = failure {
            response.with_detail("rollout", &rollout.to_string())
        } else if matches!(failure, OperationError::TooManyGrayReleases) {
            response.with_detail("limit", &MAX_GRAY_RELEASES.to_string())
        } else {
            response
        }
    }
}

impl<B> WithErrorCode for Response<B> {
    fn with_code(mut self, code: ApiErrorCode) -> Self {
        self.headers_mut().insert(&CODE, HeaderValue::from_static(code.as_str()));
        self.headers_mut().remove(&DETAILS);
        self
    }

    fn with_detail(mut self, name: &str, value: &str) -> Self {
        let value = encoded(value);
        let text = match self.headers().get(&DETAILS).and_then(|it| it.to_str().ok()) {
            Some(previous) => format!("{previous}&{name}={value}"),
            None => format!("{name}={value}"),
        };
        if value.len() <= MAX_DETAIL_BYTES
            && let Ok(text) = HeaderValue::try_from(text)
        {
            self.headers_mut().insert(&DETAILS, text);
        }
        self
    }

    #[inline]
    fn with_default_code(self) -> Self {
        match ApiErrorCode::for_status(self.status()) {
            Some(code) if !self.headers().contains_key(&CODE) => self.with_code(code),
            Some(_) | None => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::domain::operation::error::Subject;

    #[test]
    fn every_code_is_documented_and_known_to_console() {
        let reference = include_str!("../../../../../../docs/reference/error-codes.md");
        let console = include_str!("../../../../console/src/api/error_codes.ts");
        for name in ApiErrorCode::ALL.iter().map(|code| code.as_str()) {
            assert!(reference.contains(&format!("| `{name}` |")), "{name}");
            assert!(console.contains(&format!("| \"{name}\"")), "{name}");
        }
    }

    #[test]
    fn failures_have_code_and_details() {
        let proposal = |cause| OperationError::Propose { subject: Subject::Access, cause };
        let invalid = |text: &str| OperationError::Invalid { part: 0, text: text.to_owned() };
        let waited = Duration::from_secs(5);
        for (failure, code, details) in [
            (proposal(ProposeError::DiskFull), "disk_full", None),
            (proposal(ProposeError::NoMajority { waited }), "no_quorum", None),
            (proposal(ProposeError::OutcomeUnknown { waited }), "outcome_unknown", None),
            (proposal(ProposeError::Stopped), "outcome_unknown", None),
            (OperationError::Superseded { subject: Subject::Access }, "outcome_unknown", None),
            (
                proposal(ProposeError::FeatureLevel { required: 11, has: 7 }),
                "feature_level",
                Some("required=11&current=7"),
            ),
            (invalid("x at line 2 column 10"), "invalid_content", Some("line=2&column=10")),
            (invalid("x at line 2, column 1: y"), "invalid_content", Some("line=2&column=1")),
            (invalid("/port is not a number"), "invalid_content", None),
        ] {
            let response = Response::new(()).with_code_of(&failure).with_default_code();
            let header = |name: &HeaderName| response.headers().get(name)?.to_str().ok();
            assert_eq!((header(&CODE), header(&DETAILS)), (Some(code), details), "{failure:?}");
        }
    }
}
