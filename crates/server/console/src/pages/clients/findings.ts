// The translated cause and next step of a client's problem.

import { type Finding, isRevocation, type ItemName, type Suggestion } from "../../api/clients.ts";
import { displayName } from "../../display_name.ts";
import { formatDateTime, t } from "../../i18n.ts";

export const fullName = ({ namespace, group, name }: ItemName): string => `${namespace}/${group}/${name}`;

export function suggestionText({ difference, item: { namespace, group, name } }: Suggestion): string {
  if (difference === "namespaceId") return t("suggestNamespaceId", { name, namespace });
  if (difference === "namespace") return t("suggestNamespace", { name, namespace });
  return difference === "group" ? t("suggestGroup", { name, group }) : t("suggestName", { name });
}

export function findingCause(finding: Finding): string {
  switch (finding.kind) {
    case "loginFailed":
      if (isRevocation(finding) && finding.user === "") return t("findingRevokedUnknownUser");
      if (isRevocation(finding)) return t("findingRevoked", { user: displayName(finding.user) });
      return finding.user === "" ? t("findingUnknownUser") : t("findingLoginFailed", finding);
    case "neverConnected":
      return t("findingNeverConnected", { port: String(finding.port) });
    case "denied":
      if (finding.rejection) return t(`findingRejected_${finding.rejection}`, { resource: finding.resource });
      return t(finding.user === "" ? "findingAnonymous" : "findingDenied", finding);
    case "wrongNamespace":
      return t("findingWrongNamespace", finding);
    case "missing": {
      const { item, suggestion } = finding;
      const text = t(item.kind === "config" ? "findingNoConfig" : "findingNoService", { name: fullName(item) });
      return suggestion === null ? text : `${text} ${suggestionText(suggestion)}`;
    }
    case "down":
      return finding.sinceMs === null
        ? t("findingNoInstances", { name: fullName(finding.item) })
        : t("findingDown", { name: fullName(finding.item), time: formatDateTime(finding.sinceMs) });
    case "outdated":
      return t("findingOutdated", { name: fullName(finding.item) });
    case "deleted":
      return t("findingDeleted", {
        name: fullName(finding.item),
        user: displayName(finding.user) || t("anonymousCaller"),
      });
    case "unparsable":
      return t("findingUnparsable", { name: fullName(finding.item), revision: String(finding.revision) });
    case "emptyCluster":
      return t("findingEmptyCluster", { name: fullName(finding.item), clusters: finding.clusters });
    case "rateLimited":
      return t("findingRateLimited", finding);
  }
}

export function findingNextStep(finding: Finding): string {
  if (isRevocation(finding)) return t("findingRenewCredential");
  if (finding.kind === "denied" && finding.rejection) return t("findingRepeatWrite");
  if (finding.kind === "denied" && finding.user === "") return t("findingStep_loginFailed");
  if (finding.kind === "missing" && finding.suggestion === null)
    return t(finding.item.kind === "config" ? "findingPublishConfig" : "findingStartProvider");
  return t(`findingStep_${finding.kind}`);
}
