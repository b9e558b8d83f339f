// The server's stable error codes and their translation. See docs/reference/error-codes.md.

import { formatDateTime, type MessageKey, t, translateCode } from "../i18n.ts";
import { explainSyntaxError } from "./diagnostics.ts";

export type ErrorCode =
  | "unauthenticated"
  | "permission_denied"
  | "local_only"
  | "cross_site"
  | "host_not_allowed"
  | "invalid_credentials"
  | "auth_unavailable"
  | "oidc_denied"
  | "oidc_provider_error"
  | "starting"
  | "no_leader"
  | "no_quorum"
  | "outcome_unknown"
  | "disk_full"
  | "overloaded"
  | "rate_limited"
  | "feature_level"
  | "feature_disabled"
  | "not_supported"
  | "unavailable"
  | "conflict"
  | "not_found"
  | "already_exists"
  | "in_use"
  | "invalid_content"
  | "invalid_request"
  | "invalid_archive"
  | "too_large"
  | "quota_exceeded"
  | "too_many_gray_releases"
  | "history_unreadable"
  | "approval_required"
  | "rollout_required"
  | "frozen"
  | "policy_invalid"
  | "in_rollout"
  | "rollout_state"
  | "cursor_expired"
  | "internal"
  /** Set by the console: the node did not respond. */
  | "unreachable";

/** The message of each code. */
const MESSAGES: Record<ErrorCode, MessageKey> = {
  unauthenticated: "errorUnauthenticated",
  permission_denied: "forbidden",
  local_only: "localhostOnly",
  cross_site: "errorCrossSite",
  host_not_allowed: "errorHostNotAllowed",
  invalid_credentials: "errorInvalidCredentials",
  auth_unavailable: "errorAuthUnavailable",
  oidc_denied: "errorOidcDenied",
  oidc_provider_error: "errorOidcProvider",
  starting: "errorStarting",
  no_leader: "errorNoLeader",
  no_quorum: "errorNoQuorum",
  outcome_unknown: "errorOutcomeUnknown",
  disk_full: "errorDiskFull",
  overloaded: "errorOverloaded",
  rate_limited: "errorRateLimited",
  feature_level: "errorFeatureLevel",
  feature_disabled: "errorFeatureDisabled",
  not_supported: "errorNotSupported",
  unavailable: "errorUnavailable",
  conflict: "errorConflict",
  not_found: "errorNotFound",
  already_exists: "errorExists",
  in_use: "errorInUse",
  invalid_content: "errorInvalidContent",
  invalid_request: "errorInvalidRequest",
  invalid_archive: "errorInvalidArchive",
  too_large: "errorTooLarge",
  quota_exceeded: "errorQuota",
  too_many_gray_releases: "errorTooManyGrayReleases",
  history_unreadable: "errorHistoryUnreadable",
  approval_required: "errorApprovalRequired",
  rollout_required: "errorRolloutRequired",
  frozen: "errorFrozen",
  policy_invalid: "policyInvalidTitle",
  in_rollout: "errorInRollout",
  rollout_state: "errorRolloutState",
  cursor_expired: "errorCursorExpired",
  internal: "errorInternal",
  unreachable: "noResponse",
};

/** More specific messages, by code and the detail `kind` or `limit`. */
const VARIANTS: Record<string, MessageKey> = {
  "invalid_credentials blocked": "loginBlocked",
  "not_found user": "errorUserNotFound",
  "not_found namespace": "errorNamespaceNotFound",
  "not_found service": "errorServiceNotFound",
  "not_found instance": "errorInstanceNotFound",
  "not_found rollout": "errorRolloutNotFound",
  "already_exists user": "errorUserExists",
  "already_exists role_binding": "errorRoleBindingExists",
  "already_exists issuer": "errorIssuerExists",
  "already_exists namespace": "errorNamespaceExists",
  "already_exists service": "errorServiceExists",
  "in_use namespace": "errorNamespaceInUse",
  "in_use service": "errorServiceInUse",
  "in_use endpoint": "endpointInUse",
  "not_found endpoint": "errorEndpointNotFound",
  "not_found webhook": "errorWebhookNotFound",
  "quota_exceeded endpoint": "errorEndpointLimit",
  "quota_exceeded webhook": "errorWebhookLimit",
  "conflict nothing_to_skip": "errorNothingToSkip",
  "conflict no_cluster_secret": "errorNoClusterSecret",
  "invalid_request before_history": "errorBeforeHistory",
  "invalid_request future_time": "errorFutureTime",
  "invalid_request future_revision": "errorFutureRevision",
  "invalid_request lost_revision": "errorLostRevision",
  "invalid_request ambiguous_time": "errorAmbiguousTime",
  "quota_exceeded size": "errorSizeQuota",
  "quota_exceeded data": "errorDataQuota",
  "quota_exceeded group": "errorGroupQuota",
  "quota_exceeded namespace": "errorNamespaceQuota",
};

/** Returns the message for an error code, or the server's text if the code is unknown or a detail is missing. */
export function translateError(code: ErrorCode | "", details: Record<string, string>, reason: string): string {
  if (code === "" || !Object.hasOwn(MESSAGES, code)) return reason;
  if (details["kind"] === "integration") return translateCode(`integrationField_${details["field"]}`, reason);
  const isSyntax = code === "invalid_content" && "line" in details;
  const variant = isSyntax ? "errorSyntax" : VARIANTS[`${code} ${details["kind"] ?? details["limit"] ?? ""}`];
  const key = variant ?? MESSAGES[code];
  const explanation = isSyntax ? explainSyntaxError(reason.replace(/ at line \d+,? column \d+/, "")) : reason;
  const ms = Number(details[key === "errorBeforeHistory" ? "first" : "until"]);
  const values = { ...details, reason: explanation, ...(ms > 0 && { time: formatDateTime(ms) }) };
  const isComplete = [...t(key).matchAll(/\{(\w+)\}/g)].every(([, name = ""]) => name in values);
  return isComplete ? t(key, values) : reason;
}
