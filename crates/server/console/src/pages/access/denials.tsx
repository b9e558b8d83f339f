// The recorded denials, with a shortcut that grants the missing permission.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Access, ANONYMOUS_ROLE, type Denial, type DenialList, DNS_ROLE } from "../../api/access.ts";
import { Alert } from "../../components/alert.tsx";
import { Filters } from "../../components/filters.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { cachedNamespaces } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { NoRows } from "../../components/virtual_table.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { displayName } from "../../display_name.ts";
import type { Query } from "../../hooks/query.ts";
import { formatDateTime, formatNumber, formatRelativeTime, t } from "../../i18n.ts";
import { queryParam, updateQuery } from "../../router.ts";
import type { AccessProps } from "./changes.tsx";
import { GrantDialog, type GrantTarget } from "./grant.tsx";
import { PermissionLabel } from "./permissions.tsx";
import { type ResourceForm, resourceForDenial } from "./resource.ts";

/** Each node can report 10,000 denials. */
const MAX_ROWS = 200;

/** Returns the recipient of a grant, or `undefined` if the caller is not a local user or a built-in role. */
function grantTarget({ user: name }: Denial, { users }: Access): GrantTarget | undefined {
  if (name === "" || name === DNS_ROLE) return { kind: "role", role: name || ANONYMOUS_ROLE };
  const user = users.find((it) => it.name === name);
  return user && { kind: "user", user };
}

interface PendingGrant {
  target: GrantTarget;
  initial: { resource: ResourceForm; action: string };
}

export function Denials({ query, access, onChange }: AccessProps & { query: Query<DenialList> }): JSX.Element {
  const [grant, setGrant] = useState<PendingGrant | undefined>(undefined);
  const search = queryParam("q").toLowerCase();
  const renderRow = (denial: Denial, index: number) => {
    const { user, address, client, action, count, lastMs } = denial;
    const [target, resource] = [grantTarget(denial, access), resourceForDenial(denial, cachedNamespaces.value)];
    const grantAction = writeAction({
      label: t("grant"),
      deniedReason: (!resource && t("denialAdminOnly")) || (!target && t("denialNotLocalUser")) || undefined,
      onSelect: () => target && resource && setGrant({ target, initial: { resource, action } }),
    });
    const permission = { resource: denial.resource === "*" ? t("denialAnyResource") : denial.resource, action };
    return (
      <tr key={index}>
        <td>{user === "" ? <span class="muted">{t("anonymousCaller")}</span> : displayName(user)}</td>
        <td>
          <PermissionLabel permission={permission} />
        </td>
        <td>
          <span class="mono">{address}</span>
          <small class="cell-note" title={client}>
            {client}
          </small>
        </td>
        <td data-label={t("denialCount")}>{formatNumber(count)}</td>
        <td class="nowrap" title={formatDateTime(lastMs)}>
          {formatRelativeTime(lastMs)}
        </td>
        <td class="actions">
          <RowActions name={user} actions={[grantAction]} />
        </td>
      </tr>
    );
  };
  const renderTable = ({ denials, unreachableNodes }: DenialList) => {
    const matches = denials.filter((it) => `${it.user} ${it.address} ${it.resource}`.toLowerCase().includes(search));
    return (
      <>
        <IncompleteResults unreachableNodes={unreachableNodes} />
        {matches.length > MAX_ROWS && <Alert>{t("firstOfTotal", { n: MAX_ROWS, total: matches.length })}</Alert>}
        {matches.length === 0 ? (
          <NoRows text={t("noDenials")} onClear={search === "" ? undefined : () => updateQuery({ q: "" })} />
        ) : (
          <table class="denials">
            <thead>
              <tr>
                {(
                  ["user", "denialPermission", "denialClient", "denialCount", "denialLast", "actions"] as const
                ).map((it) => (
                  <th key={it}>{t(it)}</th>
                ))}
              </tr>
            </thead>
            <tbody>{matches.slice(0, MAX_ROWS).map(renderRow)}</tbody>
          </table>
        )}
      </>
    );
  };
  return (
    <Card
      title={t("denials")}
      description={t("denialsIntro")}
      actions={<Filters fields={[{ name: "q", label: t("denialFilter") }]} />}
      isFlush
    >
      <LoadState query={query}>{renderTable}</LoadState>
      {grant && <GrantDialog {...grant} access={access} onChange={onChange} onClose={() => setGrant(undefined)} />}
    </Card>
  );
}
